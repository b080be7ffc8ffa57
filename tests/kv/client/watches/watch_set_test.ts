/** How a client's watch set treats a server that loses it. */
import { assertEquals } from "@std/assert";
import { WatchSet } from "../../../../kv/client/watches/watch_set.ts";
import type { KvAnswer } from "../../../../kv/operations/answers.ts";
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
    await set.join({ ...member, wait }, new AbortController().signal);
    return polls;
  };
  assertEquals(await countPolls(() => false), 3);
  assertEquals(await countPolls((poll) => poll % 3 === 0), 20);
});
