/**
 * Every entry that a node has acknowledged, or counted as durable, is in its log after a restart.
 *
 * @module
 */
import type { EntryId } from "../../../raft/core/types.ts";
import type { NodeView } from "../node_view.ts";
import type { Invariant } from "./invariant.ts";

export function durableLog(): Invariant {
  return {
    name: "durable-log",
    started({ label, state, promises }) {
      const { durable } = promises;
      // A received snapshot holds committed state. It may have superseded the promise before the core was notified.
      if (durable.index <= state.log.snapshot.last.index) return null;
      if (state.log.last.index >= durable.index && state.log.contains(durable)) return null;
      return `${label} starts with a log up to ${state.log.last.index} of term ${state.log.last.term}, but it has ` +
        `promised to hold entry ${durable.index} of term ${durable.term}`;
    },
    logChanged({ label, state, promises, wasShortened }, removed) {
      const first = removed[0];
      // If the log contains a snapshot's last entry, the entries after that entry must be retained (paper, Figure 13,
      // receiver step 6).
      if (first !== undefined && wasShortened) {
        return `${label} deletes entry ${first.index}, although no entry conflicts with it`;
      }
      if (first === undefined || promises.durable.index < first.index) return null;
      // A newer leader has overruled the promise. The entries before the truncation stay promised.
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
      // A reply of an earlier term describes the log as it was then. A leader of a later term may have replaced the
      // entries while they were being written.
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
