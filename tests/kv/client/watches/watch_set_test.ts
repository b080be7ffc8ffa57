/** How a client's watch set treats a server that loses it, and which watches it accepts. */
import { assertEquals } from "@std/assert";
import { WatchSet } from "../../../../kv/client/watches/watch_set.ts";
import type { KvAnswer } from "../../../../kv/operations/answers.ts";
import { ClusterScope } from "../../../../raft/rsm/service/client/contracts/cluster_scope.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { test } from "./watch_set_cluster.ts";

test("watches poll alone if a server drops every set, but not if it only loses some", async (cluster) => {
  const { clock } = cluster.platform();
  /** Returns the number of polls until the watch is handed back, which the server does in the 20th. */
  const countPolls = async (isKnown: (poll: number) => boolean): Promise<number> => {
    let polls = 0;
    const wait = (): Promise<KvAnswer> => {
      polls++;
      const readings = polls === 20 ? [{ id: 1, changes: [], index: 1, offset: 0 }] : [];
      return Promise.resolve({ kind: "watchSet", isKnown: polls === 20 || isKnown(polls), readings, progress: [] });
    };
    const set = new WatchSet({ clock, nextId: () => polls, isReassigned: null });
    const member = { key: "a", isPrefix: false, shard: 0, index: 1, addedBy: Infinity };
    await set.join({ ...member, scope: new ClusterScope(), wait }, new AbortController().signal);
    return polls;
  };
  assertEquals(await countPolls(() => false), 3);
  assertEquals(await countPolls((poll) => poll % 3 === 0), 20);
});

Deno.test("watch set: a set with members refuses a watch whose position is from another cluster", async () => {
  const scopeOf = (clusterId: string): ClusterScope => {
    const scope = new ClusterScope();
    scope.enter({ clusterId });
    return scope;
  };
  const set = new WatchSet({ clock: new ManualClock(), nextId: () => 1, isReassigned: null });
  const accepted = (): string[] => ["", "own", "other"].filter((id) => set.accepts(scopeOf(id), true));
  const member = { key: "a", isPrefix: false, shard: 0, index: 1, addedBy: Infinity };
  const stop = new AbortController();
  const joined = set.join({ ...member, scope: scopeOf("own"), wait: () => new Promise(() => {}) }, stop.signal);
  assertEquals(accepted(), ["", "own"]);
  stop.abort();
  await joined;
  assertEquals(accepted(), ["", "own", "other"]);
});
