/**
 * Runs the machine of a `ReplicatedStateMachine` for `testMachine`.
 *
 * @module
 */
import { crc32, mixWord } from "../common/encoding/checksums.ts";
import { NotDoneError, UnknownOutcomeError } from "../node/pending/errors.ts";
import { durableStateOf, takeSource } from "../rsm/machine/machine_check.ts";
import { ReplicatedStateMachine } from "../rsm/machine/replicated_state_machine.ts";
import type { ApplyContext, AsyncStateMachine, SnapshotResult } from "../rsm/machine/state_machine.ts";
import { digestOf } from "../rsm/machine/value_digest.ts";
import { realPlatform } from "../server/open.ts";
import { sleep } from "../common/ports/clock.ts";
import type { SeededRandom } from "./seeded_random.ts";
import { type Applied, MachineTestError, type MachineTestRuns, type StartNode } from "./tested_node.ts";

/** A test of a `StateMachine` or an `AsyncStateMachine`. */
export interface StateMachineTest<Command, Machine> extends MachineTestRuns {
  /**
   * Returns a new, empty machine, at each start of a node. It runs in virtual time, so it must not wait for real I/O or
   * timers. States are compared by `digest()`, or else by the bytes of their snapshots. A `durable` machine without a
   * digest is compared only by its results.
   */
  readonly machine: () => Machine & AsyncStateMachine<Command, unknown, never, unknown, SnapshotResult>;
  /** Returns the next command. The function must take all its random choices from `random`. */
  readonly command: (random: SeededRandom) => Command;
  /** Returns false or throws if the machine's state is invalid. Called after each command on each node. */
  readonly invariant?: (machine: Machine) => boolean;
}

/** Without sessions, entries are small. At this size of the log, in bytes, most restarts restore a snapshot. */
const maxRaftState = 256;

/** How often a node tries to catch up at the end of a run, and the timeout and pause of each try in milliseconds. */
const catchUpTries = 20;
const catchUpMs = 500;

/** Returns a function that starts `machine` on a node. */
export function plainNode<Command, Machine>(
  { command, invariant = () => true }: Omit<StateMachineTest<Command, Machine>, "machine">,
  machine: Machine & AsyncStateMachine<Command, unknown, never, unknown, SnapshotResult>,
): StartNode {
  return async (options, onApplied) => {
    observe(machine, (applied) => onApplied({ ...applied, invariantHolds: () => invariant(machine) }));
    const server = await ReplicatedStateMachine.start({ ...options, forward: true, maxRaftState, machine });
    const { clock } = options.platform ?? realPlatform;
    return {
      async call(random) {
        const next = command(random);
        try {
          return await server.submit(next);
        } catch (cause) {
          if (isFault(cause)) throw cause;
          throw new MachineTestError(`${textOf(next)} was refused: ${cause}`, { cause });
        }
      },
      // The machine may have no query, so this cannot use `read`.
      async caughtUp() {
        for (let tries = 0; tries < catchUpTries; tries++) {
          const kind = await new Promise((resolve) => server.node.readIndex(({ kind }) => resolve(kind), catchUpMs));
          if (kind === "ready") return;
          await sleep(clock, catchUpMs);
        }
        throw new Error(`node ${options.id} does not catch up. Does the machine wait for real I/O or timers?`);
      },
    };
  };
}

/** Instruments `machine` so that it calls `onApplied` after each command. */
function observe<Command>(
  machine: AsyncStateMachine<Command, unknown, never, unknown, SnapshotResult>,
  onApplied: (applied: Omit<Applied, "invariantHolds">) => void,
): void {
  const apply = machine.apply.bind(machine);
  machine.apply = async (command: Command, context: ApplyContext): Promise<unknown> => {
    // The machine may change its command.
    const text = textOf(command);
    const result = await apply(command, context);
    const digest = mixWord(await digestOfState(machine), machine.digestOfResult?.(result) ?? digestOf(result));
    onApplied({ number: context.index, digest, text: () => text });
    return result;
  };
}

async function digestOfState<Command>(
  machine: AsyncStateMachine<Command, unknown, never, unknown, SnapshotResult>,
): Promise<number> {
  if (machine.digest !== undefined) return machine.digest();
  // Its snapshot is valid only after a commit, and may contain the node's own position.
  if (durableStateOf(machine) !== undefined) return 0;
  const source = takeSource(machine);
  let digest = 0;
  try {
    for await (const chunk of source.chunks()) digest = crc32(chunk, digest);
  } finally {
    source.release();
  }
  return digest;
}

/** Whether an injected fault explains an error. */
function isFault(error: unknown): boolean {
  return error instanceof NotDoneError ? error.reason !== "tooLarge" : error instanceof UnknownOutcomeError;
}

function textOf(command: unknown): string {
  try {
    return JSON.stringify(command, (_, value) => typeof value === "bigint" ? `${value}n` : value);
  } catch {
    return "a command that has no JSON form";
  }
}
