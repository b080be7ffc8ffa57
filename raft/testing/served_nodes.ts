/**
 * Runs a `ServedMachine` for `testMachine`.
 *
 * @module
 */
import { crc32, mixWord } from "../common/encoding/checksums.ts";
import { digestOf } from "../rsm/machine/value_digest.ts";
import { CallError } from "../rsm/service/client/contracts/call_error.ts";
import type { RepeatContext, ServedMachine } from "../rsm/service/served_machine.ts";
import { speculate } from "../replicate/speculation/speculate.ts";
import { Service } from "../rsm/service/server/server.ts";
import type { SeededRandom } from "./seeded_random.ts";
import { MachineTestError, type MachineTestRuns, type StartNode } from "./tested_node.ts";

/** A test of a state machine that takes and restores its own snapshots. */
export interface ServedMachineTest<Command, Result, Query, Answer, Machine> extends MachineTestRuns {
  /** Returns a new state machine, as for `Service`. Equal states must have equal snapshots. */
  readonly machine: () => Machine & ServedMachine<Command, Result, Query, Answer>;
  /** Returns the next command. The function must take all its random choices from `random`. */
  readonly command: (random: SeededRandom) => Command;
  /** Returns false or throws if the machine's state is invalid. Called after each command on each node. */
  readonly invariant?: (machine: Machine) => boolean;
}

/** Returns a function that starts a node as a `Service` for the test's state machine. */
export function servedNodes<Command, Result, Query, Answer, Machine>(
  { machine: make, command, invariant = () => true }: ServedMachineTest<Command, Result, Query, Answer, Machine>,
): StartNode {
  return async (options, onApplied) => {
    const machine = make();
    observe(
      machine,
      (number, applied, digest) =>
        onApplied({ number, digest, text: () => JSON.stringify(applied), invariantHolds: () => invariant(machine) }),
    );
    const service = await Service.start(machine, options, { speculate });
    const client = service.client();
    return {
      async call(random) {
        const next = command(random);
        try {
          return await client.execute(next);
        } catch (cause) {
          if (cause instanceof CallError && cause.reason !== "invalid") throw cause;
          throw new MachineTestError(`${JSON.stringify(next)} was refused: ${cause}`, { cause });
        }
      },
      caughtUp: () => service.caughtUp(),
    };
  };
}

/**
 * Instruments `machine` so that it calls `onApplied` after each command. The arguments are the command's sequence
 * number, the command, and one digest that covers the result and the whole state. If two replicas report different
 * digests for the same command, they have diverged.
 *
 * With some state machines, only the leader executes commands, and the replicas replay the changes that the leader
 * recorded. `onApplied` is then called after each batch of changes. In that call, `number` belongs to the batch's last
 * command, `command` is null, and `entry` is the id of the batch's log entry. `number` alone cannot identify a batch: a
 * batch without commands, such as a migration, repeats the number of the previous batch.
 *
 * The digest of the state is computed from the bytes of a snapshot. This function also provides that digest as
 * `machine.digest()`. With that method, the node records a digest when it takes a snapshot, and checks the digest after
 * it restores the snapshot. An incomplete restore is therefore detected immediately.
 */
export function observe<Command, Result, Query, Answer>(
  machine: ServedMachine<Command, Result, Query, Answer>,
  onApplied: (number: number, command: Command | null, digest: number, entry?: number) => void,
): void {
  const apply = machine.apply.bind(machine);
  const repeat = machine.repeat?.bind(machine);
  const digest = (): number => {
    let state = 0;
    for (const slice of machine.snapshot()) state = crc32(slice, state);
    return state;
  };
  Object.assign(
    machine,
    {
      digest,
      apply(command, context) {
        const result = apply(command, context);
        onApplied(context.sequence, command, mixWord(digest(), digestOf(result)));
        return result;
      },
      ...repeat !== undefined && {
        repeat(changes: Uint8Array, context: RepeatContext) {
          const fits = repeat(changes, context);
          if (fits) onApplied(context.sequence, null, digest(), context.id);
          return fits;
        },
      },
    } satisfies Partial<typeof machine>,
  );
}
