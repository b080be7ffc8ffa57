/** How a client's watch set treats a server that loses it. */
import { assertEquals, assertNotStrictEquals } from "@std/assert";
import { WatchSet } from "../../../../kv/client/watches/watch_set.ts";
import type { KvAnswer } from "../../../../kv/operations/answers.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { heldAt, nextValue, started, test, watcherOf } from "./watch_set_cluster.ts";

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
    await new Promise((resolve, reject) => set.join({ ...member, wait }, { resolve, reject }));
    return polls;
  };
  assertEquals(await countPolls(() => false), 3);
  assertEquals(await countPolls((poll) => poll % 3 === 0), 20);
});

test("equal watches wait as one, but each ends alone and gets its own bytes", async (cluster, simulation) => {
  const watcher = watcherOf(cluster);
  await watcher.put("a", "old");
  const watches = await started(watcher, Array(20).fill("a"));
  const fromIndex = await watches[0]!.started;
  const earlier = watcher.watch({ key: "a" }, { fromIndex: fromIndex - 1 });
  const wider = watcher.watch({ prefix: "a" }, { fromIndex });
  // A watch is compared with the one that has joined just before it.
  const ofEarlier = nextValue(earlier);
  const [first, ...values] = watches.map(nextValue);
  const ofWider = nextValue(wider);
  await simulation.sleep(100);
  assertEquals(heldAt(cluster), 2);
  await watches[0]!.return();
  await simulation.sleep(100);
  assertEquals(heldAt(cluster), 2);
  await watcher.put("ab", "longer");
  await watcher.put("a", Uint8Array.of(1));
  assertEquals(await Promise.all([first, ofEarlier, ofWider]), [false, "old", "longer"]);
  assertEquals(await Promise.all(values), Array(19).fill(Uint8Array.of(1)));
  assertNotStrictEquals(await values[0], await values[1]);
});

test("a watch does not share the member of an equal one that has just left", async (cluster, simulation) => {
  const watcher = watcherOf(cluster);
  const [other, leaving, later] = await started(watcher, ["b", "a", "a"]);
  void nextValue(other!);
  const left = nextValue(leaving!);
  // Promises settle within one turn, so the set sends no poll between these steps.
  for (let step = 0; step < 10; step++) await Promise.resolve();
  await leaving!.return();
  const value = nextValue(later!);
  await simulation.sleep(100);
  assertEquals(heldAt(cluster), 2);
  await watcher.put("a", "new");
  assertEquals(await Promise.all([left, value]), [false, "new"]);
});

Deno.test("watch set: a watch joins again without waiting for a timer, which takes a millisecond or more", () => {
  const callbacks: (() => void)[] = [];
  const set = new WatchSet({
    clock: Object.assign(new ManualClock(), { afterEvents: (callback: () => void) => void callbacks.push(callback) }),
    nextId: () => 1,
    isReassigned: null,
  });
  let polls = 0;
  const wait = (): Promise<KvAnswer> => new Promise(() => polls++);
  set.join({ key: "a", isPrefix: false, shard: 0, index: 1, addedBy: Infinity, wait }, Promise.withResolvers());
  for (const callback of callbacks) callback();
  assertEquals(polls, 1);
});
