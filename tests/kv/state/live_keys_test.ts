/** The view of a store without its expired keys. */
import { assertEquals } from "@std/assert";
import { ExpiryTable } from "../../../kv/state/expiries.ts";
import { liveKeys } from "../../../kv/state/live_keys.ts";
import { Store } from "../../../kv/state/store.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { workDone } from "../../../raft/common/hooks/work.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";

const nowMs = 100;
/** The expiry times of a key without a TTL, of expired keys, and of a key with time left. */
const expiryTimes = [0, nowMs - 1, nowMs, nowMs, nowMs + 1];

for (const size of ["normal", "tiny"] as const) {
  slow.test(`live keys: ranges and counts equal a filter, among runs of any length, with ${size} thresholds`, () => {
    using _thresholds = overrideThresholds((_name, threshold) => threshold[size]);
    const random = new SeededRandom(1);
    const store = new Store({});
    const expiries = new ExpiryTable();
    const keyAt = (at: number): string => `k${100_000 + at}`;
    const model: string[] = [];
    while (store.size < 12_000) {
      const expiresAtMs = expiryTimes[random.integer(expiryTimes.length)]!;
      const isLive = expiresAtMs === 0 || expiresAtMs > nowMs;
      for (let left = 1 + random.integer(isLive ? 2 : 2 ** random.integer(10)); left > 0; left--) {
        const key = keyAt(store.size);
        store.put(key, "");
        expiries.set(key, expiresAtMs);
        if (isLive) model.push(key);
      }
    }
    const { entries } = liveKeys(store, expiries, nowMs);
    const anyKey = (): string => keyAt(random.integer(store.size));
    const bounds = Array.from({ length: 20 }, () => [anyKey(), anyKey()].sort());
    for (const [from = "", until] of [[""], ...bounds]) {
      const expected = model.filter((key) => key >= from && key < (until ?? "z"));
      assertEquals(Array.from(entries.range(from, until), ([key]) => key), expected);
      assertEquals(Array.from(entries.rangeBack(from, until), ([key]) => key), expected.toReversed());
      assertEquals(entries.count(from, until), expected.length);
    }
  });
}

Deno.test("live keys: a range does not jump over short runs, however many it has skipped", () => {
  using _thresholds = overrideThresholds((_name, threshold) => threshold.normal);
  const store = new Store({});
  const expiries = new ExpiryTable();
  const pairs = 500;
  for (let at = 0; at < pairs; at++) {
    store.put(`${at}/expired`, "");
    expiries.set(`${at}/expired`, nowMs);
    store.put(`${at}/live`, "");
  }
  const before = workDone();
  assertEquals(Array.from(liveKeys(store, expiries, nowMs).entries.range("", undefined)).length, pairs);
  assertEquals(workDone() - before, pairs);
});
