/**
 * Every entry that a node has acknowledged, or counted as durable, is in its log after a restart. The last such entry
 * is the node's *promise* (`promises.durable`).
 *
 * @module
 */
import type { EntryId } from "../../../raft/core/types.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { Invariant } from "./invariant.ts";

export function durableLog(): Invariant {
  return {
    name: "durable-log",
    started({ label, state, promises }) {
      const { durable } = promises;
      // If the snapshot covers the promised index, the promised entry need not exist. The node may have stored a
      // leader's snapshot, which holds committed state and replaces the log, and crashed before its core learned of it.
      if (durable.index <= state.log.snapshot.last.index) return null;
      if (state.log.last.index >= durable.index && state.log.contains(durable)) return null;
      return `${label} starts with a log up to ${state.log.last.index} of term ${state.log.last.term}, but it has ` +
        `promised to hold entry ${durable.index} of term ${durable.term}`;
    },
    logChanged({ label, state, promises, wasShortened }, removed) {
      const first = removed[0];
      // Only a conflict may delete entries. In particular, a node that receives a snapshot whose last entry is already
      // in its log must retain the entries that follow (paper, Figure 13, receiver step 6).
      if (first !== undefined && wasShortened) {
        return `${label} deletes entry ${first.index}, although no entry conflicts with it`;
      }
      if (first === undefined || promises.durable.index < first.index) return null;
      // The promised entry conflicted with a newer leader's log and was truncated, which is allowed. The promise now
      // covers only the entries before the truncation.
      const index = first.index - 1;
      promises.durable = { index, term: state.log.termAt(index) ?? 0 };
      return null;
    },
    stepped(node) {
      const { persistedIndex } = node.state.log;
      if (!isOnDisk(node, persistedIndex)) {
        return `${node.label} counts entry ${persistedIndex} as durable, but no write that contained it has completed`;
      }
      if (persistedIndex > node.promises.durable.index) promise(node, persistedIndex);
      return null;
    },
    sent(node, message) {
      if (message.type !== "AppendEntriesReply" || !message.success) return null;
      // Ignore a reply of an earlier term. The reply has waited for a disk write, and meanwhile a leader of a later
      // term may have replaced the entries that it acknowledges.
      if (message.term < node.state.currentTerm) return null;
      const { matchIndex } = message;
      if (matchIndex > node.state.log.last.index) {
        return `${node.label} acknowledges entry ${matchIndex}, but its log ends at ${node.state.log.last.index}`;
      }
      if (matchIndex > node.promises.durable.index) promise(node, matchIndex);
      return null;
    },
  };
}

/** Entries covered by a snapshot count as durable. */
function isOnDisk({ state: { log }, disk }: NodeView, index: number): boolean {
  const term = log.termAt(index);
  return term === undefined || index <= log.snapshot.last.index || disk.holds({ index, term });
}

function promise({ state, promises }: NodeView, index: number): void {
  const term = state.log.termAt(index);
  const promised: EntryId | null = term === undefined ? null : { index, term };
  if (promised !== null) promises.durable = promised;
}
