/**
 * Turns a client's batch of commands into log entries. Usually the batch is logged as it arrived, in one entry.
 *
 * @module
 */
import type { MachineTypes } from "../machine_types.ts";
import { defineThresholds } from "../../../common/hooks/thresholds.ts";
import { ServiceProtocol, type SessionCommand, type SessionResult } from "../protocol.ts";
import type { Protocol } from "../served_machine.ts";
import type { Served } from "./requests.ts";
import type { SubmitOutcome } from "../../../node/pending/errors.ts";
import type { Refusal } from "../../../wire/reply.ts";

/** The commands of one request, with or without a session. */
export type ClientCommand<Command> = Extract<SessionCommand<Command>, { readonly kind: "batch" | "plain" }>;
/** How a request has ended. */
export type Outcome<Result> = SubmitOutcome<SessionResult<Result> | Refusal>;

const thresholds = defineThresholds("batchEntries", {
  /** Maximum cost of an entry with several commands; see `Preflight.costOf`. It stands for a few milliseconds. */
  cost: { normal: 1_000, tiny: 1 },
});

/** A part of a batch, and its encoding. */
interface Part<Command> {
  readonly command: ClientCommand<Command>;
  readonly entry: Uint8Array;
}

/**
 * Splits a costly batch into several entries. Returns null if one entry will do. A node applies an entry without
 * interruption, but lets heartbeats and other clients in between two entries.
 */
export function split<Command, Result, Query, Answer>(
  costs: { costOf(command: Command): number } | undefined,
  protocol: Protocol<Command, Result, Query, Answer>,
  command: SessionCommand<Command>,
): Part<Command>[] | null {
  if (costs === undefined || !isBatch(command)) return null;
  const starts = partStarts(command.commands, costs);
  if (starts.length === 1) return null;
  const codec = new ServiceProtocol(protocol);
  return starts.map((start, at) => {
    const part = {
      ...command,
      ...command.kind === "batch" && { firstSerial: command.firstSerial + start },
      commands: command.commands.slice(start, starts[at + 1]),
    } as ClientCommand<Command>;
    return { command: part, entry: codec.encode(part) };
  });
}

/** Proposes the parts of a batch, audits each, and reports their combined outcome. */
export function proposeParts<Command, Result>(
  served: Pick<Served<MachineTypes<Command, Result, never, never>>, "submit">,
  parts: readonly Part<Command>[],
  audit: ((command: SessionCommand<Command>, outcome: Outcome<Result>) => void) | null,
  callback: (outcome: Outcome<Result>) => void,
  timeoutMs?: number,
): void {
  const outcomes: Outcome<Result>[] = [];
  let inFlight = parts.length;
  for (const [at, { command, entry }] of parts.entries()) {
    served.submit(command, entry, (outcome) => {
      audit?.(command, outcome);
      outcomes[at] = outcome;
      inFlight--;
      if (inFlight === 0) callback(merged(outcomes));
    }, timeoutMs);
  }
}

/** Returns the index of the first command of each entry. */
function partStarts<Command>(
  commands: readonly (Command | null)[],
  costs: { costOf(command: Command): number },
): number[] {
  const starts = [0];
  let sum = 0;
  for (let at = 0; at < commands.length; at++) {
    const command = commands[at] ?? null;
    const cost = command === null ? 0 : costs.costOf(command);
    if (cost > 0 && sum > 0 && sum + cost > thresholds.cost) {
      starts.push(at);
      sum = 0;
    }
    sum += cost;
  }
  return starts;
}

/** If only some parts were executed, the outcome is unknown. The client then retries, and its session skips those. */
function merged<Result>(outcomes: readonly Outcome<Result>[]): Outcome<Result> {
  const executed = outcomes.flatMap((one) => one.kind === "done" && one.result.kind === "results" ? [one.result] : []);
  if (executed.length === outcomes.length) {
    return { kind: "done", result: { kind: "results", results: executed.flatMap(({ results }) => results) } };
  }
  const whole = outcomes.find(({ kind }) => kind === "unknown") ?? (executed.length === 0 ? outcomes[0] : undefined);
  return whole ?? { kind: "done", result: { kind: "unknown", message: "only a part of the batch was executed" } };
}

/** Whether a request has commands for the machine. */
export function isBatch<Command>(command: SessionCommand<Command>): command is ClientCommand<Command> {
  return command.kind === "batch" || command.kind === "plain";
}
