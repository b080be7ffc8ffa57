/** A history that is being watched keeps a large command, and the memory for that is bounded. */
import { assertEquals } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { HistoryLoans } from "../../../kv/state/history_loans.ts";
import { WatchHistory, type WatchHistoryOptions } from "../../../kv/state/watches.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { inQueueWorld, numbers } from "../client/queue/world.ts";

/** The key and the overhead make each change count 100 bytes. */
const entry = { value: "v", version: 1, bytes: 35, hash: 0 };

function historyOf(options: WatchHistoryOptions, isWatched = true) {
  const history = new WatchHistory({ ...options, maxArchiveBytes: 0 });
  /** Returns the number of changes from a command on, or "compacted". */
  const countFrom = (index: number): number | string => {
    const reading = history.read({ isPrefix: true, key: "" }, { index, offset: 0 }, 1e9);
    return reading.kind === "changes" ? reading.changes.length : reading.kind;
  };
  /** Returns the command's index. */
  const write = (changes: number): number => {
    history.begin(history.index + 1);
    for (const _ of numbers(changes)) history.changed("k", entry);
    history.end();
    return history.index;
  };
  if (isWatched) countFrom(1);
  return { history, countFrom, write };
}

Deno.test("history loans: a command of any size stays until later ones have filled the history", () => {
  const { countFrom, write } = historyOf({ maxHistoryBytes: 1_000 });
  const before = write(1);
  const large = write(500);
  for (const _ of numbers(9)) write(1);
  assertEquals(countFrom(before), 510);
  write(1);
  assertEquals([countFrom(before), countFrom(large)], ["compacted", 510]);
  write(1);
  assertEquals([countFrom(large), countFrom(large + 1), countFrom(large + 2)], ["compacted", "compacted", 10]);
});

Deno.test("history loans: a history that nobody has watched borrows nothing", () => {
  const { countFrom, write } = historyOf({ maxHistoryBytes: 1_000 }, false);
  assertEquals(countFrom(write(11)), "compacted");
});

Deno.test("history loans: shards share one limit, and the oldest loan ends first, even in an idle shard", () => {
  // Each shard has 1,000 bytes, and all may borrow 16,000.
  const options = { maxHistoryBytes: 32_000, shardCount: () => 256, loans: new HistoryLoans() };
  const shards = numbers(4).map(() => historyOf(options));
  const counts = () => shards.map(({ countFrom }) => countFrom(1));
  for (const { write } of shards) write(50);
  assertEquals(counts(), ["compacted", 50, 50, 50]);
  // A restart returns a loan.
  shards[3].history.restart(1);
  shards[2].write(50);
  assertEquals(counts(), ["compacted", 50, 100, "compacted"]);
  const huge = shards[2].write(1_000);
  assertEquals([counts(), shards[2].countFrom(huge)], [Array(4).fill("compacted"), 1_000]);
});

for (const isSharded of [false, true]) {
  slow.test(`a waiting watch receives a write that exceeds the history${isSharded ? ", on shards" : ""}`, async () => {
    using _ = setThresholds({
      "kvWatches.historyBytes": 8_192,
      "kvWatches.archiveBytes": 32 * 1024,
      "kvWatches.answerChanges": 64,
    });
    await inQueueWorld(async (world) => {
      const lines = collection(world.clerk, "{q}/lines", { indexes: { a: ["a"], b: ["b"] } });
      await lines.sync();
      await using records = world.clerkOn("reader").watch({ prefix: "{q}/lines/" });
      await using flag = world.clerkOn("reader").watch({ key: "{q}/flag" });
      await Promise.all([records.started, flag.started]);
      const received = Promise.all([records, flag].map(async (watch) => {
        let count = 1;
        for await (const event of watch) {
          if (event.kind === "snapshot" || event.isLast) return count;
          count++;
        }
      }));
      await transact(world.clerk, (tx) => lines.insertMany(numbers(300).map((n) => ({ a: n, b: n })), { tx }));
      await world.clerk.put("{q}/flag", "on");
      assertEquals(await received, [300, 1]);
    }, isSharded);
  });
}
