/** The table of TTLs. */
import { assertEquals } from "@std/assert";
import { ExpiryTable } from "../../../kv/state/expiries.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";

Deno.test("ExpiryTable: answers like a plain map under random changes and steps of the clock", () => {
  const random = new SeededRandom(1);
  const [table, model] = [new ExpiryTable(), new Map<string, number>()];
  const keys = [..."abcdefgh"];
  const anyKey = (): string => keys[random.integer(keys.length)]!;
  let [baseMs, added] = [1_000, 0];
  for (let step = 0; step < 500; step++) {
    const key = anyKey();
    const [frozen, before] = [table.freeze(), model.get(key) ?? 0];
    const atMs = random.chance(0.3) ? 0 : baseMs + random.integer(8);
    table.set(key, atMs);
    if (atMs === 0) model.delete(key);
    else model.set(key, atMs);
    added += Math.sign(atMs);
    if (random.chance(0.1)) {
      table.postpone(3);
      baseMs += 3;
      for (const [key, ms] of model) model.set(key, ms + 3);
    }
    assertEquals([frozen.expiryOf(key), table.expiryOf(key)], [before, model.get(key) ?? 0]);

    const nowMs = baseMs + random.integer(8);
    const expired = keys.filter((key) => (model.get(key) ?? Infinity) <= nowMs);
    assertEquals(table.expired(nowMs, 99).sort(), expired);
    assertEquals(keys.filter((key) => table.hasExpired(key, nowMs)), expired);
    const [from = "", to = ""] = [anyKey(), anyKey()].sort();
    for (const until of [to, undefined]) {
      const inRange = expired.filter((key) => key >= from && key < (until ?? "z"));
      assertEquals(table.countExpiredIn(from, until, nowMs), inRange.length);
    }
  }
  for (const key of keys) table.set(key, 0);
  assertEquals([table.size, table.charge.compact, table.nextExpiryMs(0), table.addedCount], [0, 0, Infinity, added]);
});
