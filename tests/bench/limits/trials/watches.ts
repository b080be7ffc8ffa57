/**
 * The limits of watches. `http.ts` tries watches that span all shards.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { clerkOf } from "../target.ts";
import { assertRefused, kibibyte, stores, times, type Trial } from "../trial.ts";

export const watchTrials: readonly Trial[] = [{
  name: "watches/history",
  row: "History",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const prefix = "{history}/";
    // Just below both limits, because the bystander's changes count too. One of 256 shards keeps 1/32 as much.
    const count = target.layer === "plain" ? 64_000 : 2_000;
    const change = (count: number) => times(count, 256, (at) => clerk.put(prefix + at % 1_000, "v".repeat(430)));
    const fromIndex = await clerk.watch({ prefix }).started;
    await change(count);
    const resumed = clerk.watch({ prefix }, { fromIndex });
    await times(count, 1, async () => assertEquals((await resumed.next()).value?.kind, "put"));
    await change(count / 2);
    await assertRefused("compacted", clerk.watch({ prefix }, { fromIndex }).next());
    return `a watch resumes ${count.toLocaleString("en")} changes of 0.5 KiB behind`;
  },
}, {
  name: "watches/waiting",
  row: "Waiting watches",
  layers: stores,
  ownCluster: {},
  async run(target) {
    // All watches of one Clerk wait at the same node, until it is full.
    const clerk = clerkOf(target);
    const key = "watched";
    const watches = Array.from({ length: 10_000 }, () => clerk.watch({ key }));
    await Promise.all(watches.map(({ started }) => started));
    for (const letter of "abc") {
      const value = letter.repeat(10 * kibibyte);
      const deliveries = watches.map(async (watch) => {
        const { value: event } = await watch.next();
        assert(event?.kind === "put" && event.value === value);
      });
      await Promise.all([clerk.put(key, value), ...deliveries]);
    }
    // A Clerk takes refused watches to the other nodes, so they fail only when all three are full.
    while (watches.length < 31_000) watches.push(clerk.watch({ key }));
    await assertRefused("tooManyWatches", Promise.race(watches.map((watch) => watch.next())));
    return "10,000 watches of one key get three values of 10 KiB; 31,000 are too many for three nodes";
  },
}];
