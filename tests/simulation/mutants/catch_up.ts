/**
 * Bugs that keep a follower from catching up under a steady load, or that make the catch-up cost too much.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const origin = "every backlog converges; hashicorp/raft, TrailingLogs";

const mutants: readonly Omit<Mutant, "origin">[] = [
  {
    name: "catch-up-snapshot-not-pinned",
    file: "raft/storage/snapshot_store.ts",
    find: "this.#pinned = snapshots;",
    replace: "",
    whyItMatters: "a transfer that outlasts two snapshots restarts forever",
  },
  {
    name: "catch-up-entries-not-pinned",
    file: "raft/core/raft.ts",
    find: "event.maxPinnedBytes ?? 0",
    replace: "0",
    whyItMatters: "the entries after a snapshot are gone before it arrives, so the follower needs another one",
  },
  {
    name: "catch-up-segments-deleted",
    file: "raft/storage/file_storage.ts",
    find: "Math.min(this.#snapshots.coveredIndex, this.#pinnedIndex)",
    replace: "this.#snapshots.coveredIndex",
    whyItMatters: "the follower installs one snapshot after another, and never reaches the log",
  },
  {
    name: "catch-up-lost-by-a-pause",
    file: "raft/core/compaction.ts",
    find: "(isCatchingUp ? catchUpTimeouts : 1)",
    replace: "1",
    whyItMatters: "a garbage collection on the follower restarts a transfer of any length",
  },
  {
    name: "catch-up-pins-without-a-bound",
    file: "raft/core/compaction.ts",
    find: "leadership.pinned.release(index, maxPinnedBytes);",
    replace: "",
    whyItMatters: "a follower that is slower than the writes fills the leader's disk",
  },
  {
    name: "catch-up-of-a-dead-follower",
    file: "raft/core/compaction.ts",
    find: "const catchUpTimeouts = 32;",
    replace: "const catchUpTimeouts = Infinity;",
    whyItMatters: "the leader keeps a snapshot and the log after it for a follower that is gone",
  },
  {
    name: "catch-up-fails-silently",
    file: "raft/node/catch_ups.ts",
    find: "this.#start(id, snapshot, catchUp);",
    replace: "this.#start(id, snapshot, undefined);",
    whyItMatters: "the cluster runs with one replica fewer, and nobody is warned",
  },
  {
    name: "catch-up-bytes-in-flight-unlimited",
    file: "raft/core/progress.ts",
    find: "2 * this.#inflightBytes < maxUncommittedBytes",
    replace: "maxUncommittedBytes > 0",
    whyItMatters: "the leader loads a slow follower's backlog into memory, until the send queue overflows",
  },
  {
    name: "catch-up-applied-in-one-turn",
    file: "raft/node/apply.ts",
    find: "if (nowMs >= deadlineMs) return;",
    replace: "",
    whyItMatters: "a node that replays a long log answers no heartbeat meanwhile",
  },
];

export const catchUpMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, origin, focus: "steady" }));
