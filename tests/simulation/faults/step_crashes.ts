/**
 * Moments at which a crash is most likely to expose a bug.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { CoreEvent } from "../checks/observation.ts";

/** Returns whether to crash a node now, right after its Raft core has processed `event`. */
export type Moment = (node: NodeView, event: CoreEvent) => boolean;

const isMessage = (event: CoreEvent, type: string): boolean => event.type === "message" && event.message.type === type;

const moments: readonly Moment[] = [
  // A vote was decided but is not yet durable.
  ({ state, before }) => state.votedFor !== null && state.votedFor !== before.votedFor,
  // A leader was elected but has not yet replicated its no-op.
  ({ state, before }) => state.role === "leader" && before.role !== "leader",
  // A candidate has raised its term.
  ({ state, before }) => state.role === "candidate" && before.role !== "candidate",
  // A conflicting suffix was truncated in memory but is still on disk.
  ({ state, before }) => state.log.last.index < before.last.index,
  // Only the leader knows that the entry is committed.
  ({ state, before }) => state.role === "leader" && state.log.commitIndex > before.committed.index,
  // Entries have arrived but are not yet durable.
  ({ state, before }) => state.role === "follower" && state.log.last.index > before.last.index,
  // The leader has accepted a command and may have sent it.
  ({ state }, event) => event.type === "propose" && state.role === "leader",
  // A snapshot was taken, and the log is about to be compacted.
  (_node, event) => event.type === "snapshotSaved",
  // A snapshot was received.
  (_node, event) => event.type === "snapshotReceived",
  (_node, event) => isMessage(event, "InstallSnapshot"),
  (_node, event) => isMessage(event, "TimeoutNow"),
  // The configuration changes.
  ({ state, before }) => state.log.configurationIndex > before.last.index,
];

/**
 * Returns a predicate that matches the k-th occurrence, on any node, of one kind of moment. Both k and the kind are
 * random.
 */
export function momentOf(random: SeededRandom): Moment {
  const moment = random.pick(moments);
  let toPass = random.integer(4);
  return (node, event) => moment(node, event) && toPass-- === 0;
}
