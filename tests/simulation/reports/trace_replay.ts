/**
 * The trace replay of a seed: a standalone HTML page that animates the last seconds of a run, like the playground on
 * Balsa's site. The page plays back a *tape*: the node states and messages that were recorded from the production code.
 *
 * @module
 */
import { describeMessage } from "../../../web/playground/messages.ts";
import { record } from "../../../web/playground/recorder.ts";
import { emptyTape, type Flight, forgetBefore, linkName, type Tape } from "../../../web/common/tape.ts";
import type { PeerMessage, RaftEvent } from "../../../raft/core/message.ts";
import { Raft } from "../../../raft/core/raft.ts";
import { nameOf } from "../../../raft/core/types.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { TcpTransport } from "../../../raft/wire/tcp_transport.ts";
import { runSeed } from "../run_seed.ts";
import type { RunOptions, SeedReport } from "./seed_report.ts";
import { traceReplayPage } from "../../../tools/pages.ts";

/** Length of the replay, in milliseconds of virtual time. */
const keptMs = 20_000;
/** Old records are dropped each time this many messages have been sent. */
const forgetEvery = 5_000;

/** Runs a seed with the given options and writes its trace replay. */
export async function replaySeed(seed: number, options: RunOptions, file: string): Promise<SeedReport> {
  let tape: Tape = emptyTape([]);
  const simulations: Simulation[] = [];
  // A seed runs several clusters in sequence. A violation ends the run, so the last cluster is the one that failed, and
  // it is the one shown.
  const watch = (simulation: Simulation, names: readonly string[]): Disposable => {
    simulations.push(simulation);
    tape = emptyTape(names);
    return recordTape(simulation, tape);
  };
  const report = await runSeed(seed, { ...options, watch });
  const { violation } = report;
  const endMs = simulations.at(-1)?.nowMs ?? 0;
  forgetBefore(tape, endMs - keptMs);
  const title = violation === null ? `Seed ${seed}: all checks held` : `Seed ${seed}: violation of ${violation.check}`;
  const text = violation === null ? "" : plain(violation.message);
  const rule = violation === null ? "" : await ruleOf(violation.check);
  await Deno.writeTextFile(file, await traceReplayPage({ title, text, rule, endMs, tape }));
  return report;
}

/** Replaces member ids and incarnation numbers with node names. */
function plain(message: string): string {
  return message.replace(/\b(n\d+)#[#\w]+/g, "$1");
}

/** The description of an invariant, taken from its module comment. Empty for other checks. */
async function ruleOf(check: string): Promise<string> {
  const file = new URL(`../invariants/${check.replaceAll("-", "_")}.ts`, import.meta.url);
  const text = await Deno.readTextFile(file).catch(() => "");
  const [, comment = ""] = /^\/\*\*\n(.*?)\n \*\n/s.exec(text) ?? [];
  return comment.replace(/^ \* ?/gm, "").replaceAll("\n", " ");
}

/** Records messages, cut links and faults on the tape, in addition to the nodes' states. */
function recordTape(simulation: Simulation, tape: Tape): Disposable {
  const recording = record(simulation, tape);
  const { send } = TcpTransport.prototype;
  const { step } = Raft.prototype;
  const { trace } = simulation;
  const line = trace.line.bind(trace);
  const messages = new Messages(simulation, tape);
  let isOver = false;
  TcpTransport.prototype.send = function (message: PeerMessage): void {
    messages.sent(message);
    send.call(this, message);
  };
  Raft.prototype.step = function (event: RaftEvent): void {
    if (event.type === "message") messages.received(event.message);
    step.call(this, event);
  };
  trace.line = (timeMs: number, text: string): void => {
    line(timeMs, text);
    const [, change, violation] = /^(?:network: (.*)|VIOLATION of (.*))$/s.exec(text) ?? [];
    if (change !== undefined) {
      tape.notes.push({ atMs: timeMs, kind: "fault", text: change });
      tape.cuts.push({ atMs: timeMs, links: cutLinks(simulation, tape.nodes) });
    }
    // The violation is traced a second time when the run ends, so record only the first occurrence.
    if (violation !== undefined && !isOver) {
      tape.notes.push({ atMs: timeMs, kind: "violation", text: plain(violation) });
    }
    isOver ||= violation !== undefined;
  };
  return {
    [Symbol.dispose](): void {
      TcpTransport.prototype.send = send;
      Raft.prototype.step = step;
      trace.line = line;
      recording[Symbol.dispose]();
    },
  };
}

/** Links that are blocked in at least one direction. */
function cutLinks({ network }: Simulation, nodes: readonly string[]): string[] {
  const isCut = (one: string, other: string): boolean => network.isBlocked(one, other) || network.isBlocked(other, one);
  return nodes.flatMap((one, at) =>
    nodes.slice(at + 1).filter((other) => isCut(one, other)).map((other) => linkName(one, other))
  );
}

/** Matches each received message to the one that was sent. A message that never arrives counts as lost. */
class Messages {
  readonly #simulation: Simulation;
  readonly #tape: Tape;
  /** Messages that have not arrived, by content. */
  readonly #inFlight = new Map<string, Flight[]>();
  #count = 0;

  constructor(simulation: Simulation, tape: Tape) {
    this.#simulation = simulation;
    this.#tape = tape;
  }

  sent(message: PeerMessage): void {
    const [from, to] = [nameOf(message.from), nameOf(message.to)];
    if (message.type === "StateDigest" || !this.#tape.nodes.includes(from) || !this.#tape.nodes.includes(to)) return;
    const { nowMs } = this.#simulation;
    const text = describeMessage(message);
    const entries = message.type === "AppendEntries" ? message.entries.length : 0;
    // Until the message arrives, it is recorded as lost half a millisecond after it was sent.
    const end = { endMs: nowMs + 0.5, isLost: true };
    const flight = { id: ++this.#count, from, to, type: message.type, text, entries, sentMs: nowMs, ...end };
    this.#tape.flights.push(flight);
    const key = keyOf(message);
    const waiting = this.#inFlight.get(key);
    if (waiting === undefined) this.#inFlight.set(key, [flight]);
    else waiting.push(flight);
    if (this.#count % forgetEvery > 0) return;
    forgetBefore(this.#tape, nowMs - keptMs);
    for (const [name, [oldest]] of this.#inFlight) {
      if (oldest === undefined || oldest.sentMs < nowMs - keptMs) this.#inFlight.delete(name);
    }
  }

  received(message: PeerMessage): void {
    const flight = this.#inFlight.get(keyOf(message))?.shift();
    if (flight === undefined) return;
    flight.endMs = this.#simulation.nowMs;
    flight.isLost = false;
  }
}

function keyOf(message: PeerMessage): string {
  return `${message.from} ${message.to} ${message.type} ${message.term} ${
    message.type === "StateDigest" ? "" : describeMessage(message)
  }`;
}
