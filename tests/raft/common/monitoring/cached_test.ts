/** The cache behind `/status.json`. */
import { assertEquals, assertStrictEquals } from "@std/assert";
import { cachedFor } from "../../../../raft/common/monitoring/cached.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

Deno.test("cachedFor: reuses a promise while it is pending and for lifetimeMs after it settles, and does not cache null", async () => {
  const clock = new ManualClock();
  let reads = 0;
  let answer = Promise.withResolvers<number>();
  const read = cachedFor(1_000, clock, () => (reads++, answer.promise));
  const first = read();
  await clock.advance(5_000);
  assertStrictEquals(read(), first);
  answer.resolve(1);
  await first;
  await clock.advance(999);
  assertStrictEquals(read(), first);
  assertEquals(reads, 1);
  await clock.advance(1);
  answer = Promise.withResolvers();
  read();
  assertEquals(reads, 2);
  const later = cachedFor(1_000, clock, () => reads++ < 3 ? null : Promise.resolve(reads));
  assertEquals([later(), await later()], [null, 4]);
});
