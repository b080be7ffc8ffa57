/**
 * Bugs in log replication: lost messages, flow control and snapshots.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const leader = "raft/core/leader.ts";
const log = "raft/core/log.ts";
const follower = "raft/core/follower.ts";

export const replicationMutants: readonly Mutant[] = [
  {
    name: "lost-entries-not-noticed",
    origin: "paper 5.3: the leader retries AppendEntries indefinitely",
    file: leader,
    find: "const index = progress.nextIndex - 1;\n    // The last entry",
    replace: "const index = progress.matchIndex;\n    // The last entry",
    whyItMatters: "an AppendEntries that is lost is never sent again",
  },
  {
    name: "rejection-ignored",
    origin: "paper 5.3: after a rejection, the leader decrements nextIndex and retries",
    file: leader,
    find: "if (!reply.success) return handleRejection(state, progress, reply);",
    replace: "if (!reply.success) return reply.matchIndex < 0 ? handleRejection(state, progress, reply) : undefined;",
    whyItMatters: "a follower with a conflicting log is never repaired",
  },
  {
    name: "probe-never-ends",
    origin: "a leader that probes sends one AppendEntries at a time",
    file: leader,
    find: "if (reply.matchIndex > 0 || progress.nextIndex === 1) progress.becomeReplicate();",
    replace: "if (hasAdvanced) progress.becomeReplicate();",
    whyItMatters: "a follower whose reply does not advance matchIndex never gets entries again",
    focus: "drops",
  },
  {
    name: "heartbeats-behind-entries",
    origin: "paper 5.6: broadcasts must take much less than an election timeout (specific to Balsa)",
    file: "raft/wire/outbox.ts",
    find: "      this.#send(encodeMessageFrame(withoutLogPosition(message as AppendEntries)));\n",
    replace: "",
    whyItMatters: "while a large value crosses a slow link, followers keep starting elections",
    focus: "lines",
  },
  {
    name: "early-heartbeat-asks-no-promise",
    origin: "thesis 6.4.1: a lease rests on the followers' promise not to vote (specific to Balsa)",
    file: "raft/wire/outbox.ts",
    find: "prevLog: zeroEntryId, leaderCommit: 0 };",
    replace: "prevLog: zeroEntryId, leaderCommit: 0, usesLease: false };",
    whyItMatters: "on a slow link, a leader renews its lease with replies from followers that are free to vote",
    focus: "distances",
    provokes: ["lease-promise"],
  },
  {
    name: "long-link-not-paced",
    origin: "RFC 5681 section 4.1: a full window after an idle period is one burst (specific to Balsa)",
    file: "raft/wire/outbox.ts",
    find: "return Math.max(minWindowBytes, bytesPerMs * burstMs);",
    replace: "return Infinity;",
    whyItMatters: "on a slow, high-latency link, each burst delays the heartbeats and the leader loses its term",
    focus: "distances",
  },
  {
    name: "distant-leader-steps-down",
    origin: "thesis 6.2: an unanswered leader steps down, yet the first reply takes a round trip (specific to Balsa)",
    file: "raft/core/state.ts",
    find: "graceTicks: this.config.electionTimeoutTicks + this.electionElapsedTicks,",
    replace: "graceTicks: 0,",
    whyItMatters: "with nodes on different continents, no leader lasts longer than an election timeout",
    focus: "lines",
  },
  {
    name: "rejection-taken-for-success",
    origin: "paper Figure 2, leaders: nextIndex and matchIndex move on success only",
    file: leader,
    find: "if (!reply.success) return handleRejection(state, progress, reply);",
    replace: "if (!reply.success && reply.matchIndex > log.last.index) return handleRejection(state, progress, reply);",
    whyItMatters: "the leader commits entries that the follower does not have",
  },
  {
    name: "snapshot-chunk-not-sent-again",
    origin: "paper 7 and Figure 13: the leader sends chunks in order, and resends a chunk that gets no answer",
    file: leader,
    find:
      "if (++pendingSnapshot.idleTicks < Math.max(electionTimeoutTicks, 2 * lastChunkTicks, chunkTicks / 2)) return;",
    replace: "if (++pendingSnapshot.idleTicks > 0 && chunkTicks + lastChunkTicks >= 0) return;",
    whyItMatters: "after one lost message, a follower waits forever",
  },
  {
    name: "unavailable-snapshot-not-replaced",
    origin: "etcd 18055: two snapshots within a short time",
    knownBug: 12,
    file: leader,
    find: "if (progress !== undefined && progress.isSending(snapshot)) startSnapshot(state, progress);",
    replace: "if (progress?.pendingSnapshot === null && progress.isSending(snapshot)) startSnapshot(state, progress);",
    whyItMatters: "a follower waits forever for a snapshot that was deleted after two newer snapshots were taken",
    focus: "steady",
  },
  {
    name: "snapshot-trusted-by-length",
    origin: "paper Figure 13, receiver step 6: the existing entry must have the snapshot's index and term",
    knownBug: 12,
    file: follower,
    find: "if (log.last.index >= index && log.contains(snapshot.last)) log.commitTo(index);",
    replace: "if (log.last.index >= index) log.commitTo(index);",
    whyItMatters: "a follower with a long, conflicting log treats that log as committed",
    focus: "tails",
  },
  {
    name: "snapshot-discards-what-follows",
    origin: "paper Figure 13, receiver step 6: retain the log entries that follow the snapshot",
    knownBug: 12,
    file: follower,
    find: `if (log.last.index >= index && log.contains(snapshot.last)) log.commitTo(index);
    else {
      invariant(state.role !== "leader", "a leader's log lacks committed entries that a snapshot covers");`,
    replace: "{",
    whyItMatters: "the follower discards entries that it has acknowledged",
    focus: "stragglers",
  },
  {
    name: "snapshot-over-a-newer-state",
    origin: "hashicorp/raft 1.4.0: a gap after a restored snapshot",
    knownBug: 11,
    file: follower,
    find: "  if (index > log.commitIndex) {",
    replace: "  if (index > log.snapshot.last.index) {",
    also: [
      {
        file: follower,
        find: "if (request.snapshot.last.index <= log.commitIndex) {",
        replace: "if (log.commitIndex < 0) {",
      },
      {
        file: follower,
        find: "if (log.last.index >= index && log.contains(snapshot.last)) log.commitTo(index);",
        replace: "if (log.last.index < 0) log.commitTo(index);",
      },
      {
        file: log,
        find:
          "invariant(index > this.#commitIndex, `snapshot at ${index} is behind commitIndex ${this.#commitIndex}`);",
        replace: "invariant(index > 0, `snapshot at ${index}`);",
      },
    ],
    whyItMatters: "a delayed snapshot rolls a replica back",
    focus: "stragglers",
  },
  {
    name: "snapshot-does-not-restart-the-log",
    origin: "Redis-Raft 42, 43 and 48: indexes of snapshot and log do not match",
    knownBug: 12,
    file: "raft/core/ready.ts",
    find: "    this.#restoreSnapshot = snapshot;\n    this.#logStart = snapshot;",
    replace: "    this.#restoreSnapshot = snapshot;",
    whyItMatters: "the log on disk has a gap where the snapshot was installed",
  },
  {
    name: "compaction-off-by-one",
    origin: "paper 7: the snapshot replaces entries up to its last index",
    knownBug: 12,
    file: log,
    find: "return this.#entries.splice(0, count);",
    replace: "return this.#entries.splice(0, count + 1);",
    whyItMatters: "the first entry after the snapshot is lost",
  },
  {
    name: "uncommitted-bytes-never-paid-back",
    origin: "entries stop counting towards the limit on uncommitted bytes when they are committed",
    file: leader,
    find: "leadership.uncommittedBytes -= log.bytesBetween(log.commitIndex, reached);",
    replace: "leadership.uncommittedBytes -= 2 * log.bytesBetween(log.commitIndex, reached);",
    whyItMatters: "a leader refuses all proposals, or accepts too many",
  },
  {
    name: "reminded-of-what-was-sent",
    origin: "a follower is only bound by the entries that it has acknowledged (specific to Balsa)",
    file: leader,
    find: "  if (rejectedIndex <= progress.matchIndex) return sendAcknowledgedIndex(state, progress);\n",
    replace: `  if (rejectedIndex <= progress.matchIndex) return sendAcknowledgedIndex(state, progress);
  state.effects.send({ ...state.headerTo(progress.id), type: "AcknowledgedIndex", matchIndex: rejectedIndex });
`,
    whyItMatters: "a follower that is merely lagging gives up its identity",
  },
  {
    name: "what-is-there-called-lost",
    origin: "a rejection may be older than the latest acknowledgement (specific to Balsa)",
    file: follower,
    find: "  if (last < matchIndex) effects.reportLost(",
    replace: "  if (last <= matchIndex) effects.reportLost(",
    whyItMatters: "an old message makes an up-to-date follower give up its identity",
  },
];
