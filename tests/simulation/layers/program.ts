/**
 * Runs a machine on either layer, behind one interface.
 *
 * @module
 */
import type { EntryId } from "../../../raft/core/types.ts";
import { type NodeOptions, RaftServer, ReplicatedStateMachine, type SubmitOptions } from "../../../raft/mod.ts";
import type { RaftNode } from "../../../raft/node/node.ts";
import type { ReplicaOptions } from "../../../raft/node/contracts/options.ts";
import { sourceOf } from "../../../raft/rsm/machine/state_machine.ts";
import type { State } from "./history.ts";
import type { LayersContext, Machine } from "./machine.ts";
import type { LayersPlan } from "./plan.ts";

/** A running node. */
export interface Program {
  readonly node: RaftNode;
  readonly machine: Machine;
  write(command: Uint8Array, options: SubmitOptions): Promise<EntryId>;
  read(options: SubmitOptions): Promise<State>;
  close(): Promise<void>;
}

type Options = NodeOptions & ReplicaOptions;

/** The approximate size of an entry without its command, in bytes. */
const entryBytes = 50;

export async function startProgram(
  { plan, counters }: LayersContext,
  machine: Machine,
  options: Options,
): Promise<Program> {
  const program = await (plan.layer === "RaftServer" ? startLog : startStateMachine)(plan, machine, options);
  machine.onApply = (index) => {
    if (index < program.node.readableState.log.firstIndex) counters.add("evicted entry applied");
  };
  return program;
}

async function startLog(plan: LayersPlan, machine: Machine, options: Options): Promise<Program> {
  const snapshotsInCommit = plan.isDurable && plan.snapshotsInCommit;
  const save = (index: number, bytes: Uint8Array): Promise<void> =>
    server.snapshot(index, bytes).catch((error) => {
      if (server.node.state === "running") throw error;
    });
  const snapshotIfDue = ({ count, index }: State): void | Promise<void> => {
    if (snapshotsInCommit || count % plan.snapshotEvery !== 0) return undefined;
    const saved = save(index, machine.snapshot());
    return plan.waitsEvery === 1 ? saved : undefined;
  };
  let savedCount = 0;
  machine.onCommit = (state) => {
    if (!snapshotsInCommit || state.count < savedCount + plan.snapshotEvery) return;
    savedCount = state.count;
    void save(state.index, new TextEncoder().encode(JSON.stringify({ state, position: null })));
  };
  const server: RaftServer = await RaftServer.start({
    ...options,
    ...plan.isDurable && { durable: machine },
    apply: ({ data, index, term }) => machine.apply(data, { index, term }, snapshotIfDue),
    restore: (chunks) => machine.restore(chunks),
  });
  return {
    node: server.node,
    machine,
    write: (command, options) => server.propose(command, options),
    async read(options) {
      await server.readBarrier(options);
      return machine.view("a read");
    },
    close: () => server.close(),
  };
}

async function startStateMachine(plan: LayersPlan, machine: Machine, options: Options): Promise<Program> {
  const { snapshotEvery, maxPaddingBytes } = plan;
  const server = await ReplicatedStateMachine.start<Uint8Array, State, null, State | Promise<State>>({
    ...options,
    maxRaftState: snapshotEvery === Infinity ? -1 : snapshotEvery * (entryBytes + maxPaddingBytes / 2),
    machine: {
      ...plan.isDurable && { durable: machine },
      apply: (command, context) => machine.apply(command, context, (state) => state),
      query: () => machine.query(),
      exclusiveQueries: plan.queries === "exclusive",
      digest: () => machine.view("digest").hash,
      snapshot: () => machine.lateSnapshot((bytes) => sourceOf([bytes])),
      restore: (chunks) => machine.restore(chunks),
    },
  });
  return {
    node: server.node,
    machine,
    write: (command, options) => server.submit(command, options),
    read: async (options) => await server.read(null, options),
    close: () => server.close(),
  };
}
