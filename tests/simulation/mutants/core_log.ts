/**
 * Bugs in the log: appending, truncating, committing and tracking durability.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const log = "raft/core/log.ts";
const follower = "raft/core/follower.ts";
const leader = "raft/core/leader.ts";

export const logMutants: readonly Mutant[] = [
  {
    name: "commit-of-an-earlier-term",
    origin: "paper 5.4.2, Figure 8; LogCabin 44",
    knownBug: 6,
    file: leader,
    find: "if (reached <= log.commitIndex || log.termAt(reached) !== state.currentTerm) return;",
    replace: "if (reached <= log.commitIndex) return;",
    whyItMatters: "a committed entry can still be replaced",
    provokes: ["commit-rule"],
  },
  {
    name: "own-entry-counted-before-durable",
    origin: "thesis 10.2.1: a leader may count itself only when its own write is done",
    knownBug: 5,
    file: leader,
    find: "(member) => member === config.id ? log.persistedIndex : leadership.progress.get(member)?.matchIndex ?? 0,",
    replace: "(member) => member === config.id ? log.last.index : leadership.progress.get(member)?.matchIndex ?? 0,",
    whyItMatters: "an entry is committed while only a minority stores it",
  },
  {
    name: "single-voter-does-not-wait-for-its-disk",
    origin: "etcd 14370",
    knownBug: 5,
    file: leader,
    find: "(member) => member === config.id ? log.persistedIndex : leadership.progress.get(member)?.matchIndex ?? 0,",
    replace: `(member) =>
      member === config.id
        ? (log.configuration.voters.length === 1 ? log.last.index : log.persistedIndex)
        : leadership.progress.get(member)?.matchIndex ?? 0,`,
    whyItMatters: "a single-node cluster loses an acknowledged write on power loss",
  },
  {
    name: "append-acknowledged-before-durable",
    origin: "paper Figure 2: state is updated on stable storage before responding",
    file: follower,
    find: "if (mustPersist && !isDurable) effects.sendAfterPersist(reply);",
    replace: "if (mustPersist && !isDurable) effects.send(reply);",
    whyItMatters: "a power loss destroys entries that a majority has acknowledged",
  },
  {
    name: "heartbeat-acknowledges-what-is-not-durable",
    origin: "paper Figure 2: state is updated on stable storage before responding",
    file: follower,
    find: "matchIndex: mustPersist ? index : Math.min(index, log.persistedIndex),",
    replace: "matchIndex: index,",
    whyItMatters: "a heartbeat reply that overtakes the disk write acknowledges entries that a power loss destroys",
  },
  {
    name: "truncation-without-conflict",
    origin: "paper Figure 2, AppendEntries, receiver step 3; akka 151",
    knownBug: 7,
    file: log,
    find: "if (this.contains(entry)) continue;",
    replace: "",
    whyItMatters: "a delayed message deletes committed entries that a later message delivered",
  },
  {
    name: "no-truncation-at-a-conflict",
    origin: "paper Figure 2, AppendEntries, receiver step 3; qdrant 1329",
    knownBug: 7,
    file: log,
    find: "if (entry.index <= this.last.index) this.#truncateFrom(entry.index);",
    replace: "if (entry.index <= this.last.index) continue;",
    whyItMatters: "one log mixes entries from two histories",
    provokes: ["log-matching"],
  },
  {
    name: "consistency-check-left-out",
    origin: "paper Figure 2, AppendEntries, receiver step 2",
    file: follower,
    find: "if (!log.contains(request.prevLog)) {",
    replace: "if (request.prevLog.index > log.last.index) {",
    whyItMatters: "a follower appends entries after a prefix that differs from the leader's",
  },
  {
    name: "commit-beyond-what-was-compared",
    origin: "paper Figure 2, AppendEntries, receiver step 5",
    file: follower,
    find: "log.commitTo(Math.min(request.leaderCommit, lastNew));",
    replace: "log.commitTo(Math.min(request.leaderCommit, log.last.index));",
    whyItMatters: "a follower applies entries that the leader does not have",
    provokes: ["commit-agreement", "state-machine-safety", "replica-state"],
  },
  {
    name: "commit-index-falls",
    origin: "CCF 5674: a commit was rolled back when the leader stepped down",
    knownBug: 7,
    file: log,
    find: "this.#commitIndex = Math.max(this.#commitIndex, index);",
    replace: "this.#commitIndex = index;",
    whyItMatters: "committed entries may be truncated",
    provokes: ["monotonic-commit", "node-step"],
  },
  {
    name: "durable-index-kept-at-truncation",
    origin: "CockroachDB 63302: memory and disk diverge at a truncation",
    knownBug: 7,
    file: log,
    find: "    this.#persistedIndex = Math.min(this.#persistedIndex, index - 1);\n",
    replace: "",
    whyItMatters: "replacement entries count as durable although only the replaced entries are on disk",
    provokes: ["node-state"],
  },
  {
    name: "replacing-entries-not-written",
    origin: "CockroachDB 63302: memory and disk diverge at a truncation",
    knownBug: 7,
    file: log,
    find: "    this.#nextToPersist = Math.min(this.#nextToPersist, index);\n",
    replace: "",
    whyItMatters: "truncated entries stay on disk and reappear after a restart",
  },
  {
    name: "old-write-acknowledges-new-entries",
    origin: "etcd-io/raft, async_storage_writes_append_aba_race",
    knownBug: 8,
    file: log,
    find: "if (this.termAt(last.index) === last.term) this",
    replace: "if (last.index <= this.last.index) this",
    whyItMatters: "entries count as durable before their write has started",
  },
  {
    name: "leader-takes-entries",
    origin: "paper Figure 3, Leader Append-Only, and 5.1: requests of an earlier term are rejected",
    file: "raft/core/raft.ts",
    find:
      `} else if (message.term < state.currentTerm && message.type !== "ReadIndex") return this.#refuseStale(message);`,
    replace: `} else if (
      message.term < state.currentTerm && message.type !== "ReadIndex" &&
      (message.type !== "AppendEntries" || state.role !== "leader")
    ) return this.#refuseStale(message);`,
    also: [{
      file: follower,
      find: `follow(state, request.from);
  if (request.usesLease)`,
      replace: `if (state.role !== "leader") follow(state, request.from);
  if (request.usesLease)`,
    }],
    whyItMatters: "a late message from a deposed leader deletes entries from the new leader's log",
  },
  {
    name: "leader-gives-in",
    origin: "paper 5.3: conflicts are resolved by forcing the followers' logs to duplicate the leader's",
    file: leader,
    find: "progress.becomeProbe(state.log.conflictHint(reply.hint).index + 1);",
    replace: `state.log.giveUp(reply.hint.index + 1);
  progress.becomeProbe(state.log.conflictHint(reply.hint).index + 1);`,
    also: [{
      file: log,
      find: "  #truncateFrom(index: LogIndex): void {\n",
      replace: `  /** Gives up uncommitted entries. */
  giveUp(index: LogIndex): void {
    if (index > this.#commitIndex && index <= this.last.index) this.#truncateFrom(index);
  }

  #truncateFrom(index: LogIndex): void {\n`,
    }],
    whyItMatters: "the leader truncates its own log to match a lagging follower",
    provokes: ["leader-append-only"],
  },
];
