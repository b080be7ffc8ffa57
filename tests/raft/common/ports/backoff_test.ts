import { assertEquals } from "@std/assert";
import { Backoff } from "../../../../raft/common/ports/clock.ts";

Deno.test("Backoff: pauses double up to the limit, and start again from the minimum after a reset", () => {
  const pauses = new Backoff(10, 50);
  assertEquals(Array.from({ length: 4 }, () => pauses.next()), [10, 20, 40, 50]);
  pauses.reset();
  assertEquals([pauses.fullMs, pauses.next(), pauses.next()], [10, 10, 20]);
});

Deno.test("Backoff: jitter shortens a pause by up to half, and does not slow the growth", () => {
  const chances = [0, 0.5, 0.999];
  const pauses = new Backoff(100, 1_000, { next: () => chances.shift() ?? 0 });
  assertEquals(Array.from({ length: 4 }, () => Math.round(pauses.next())), [50, 150, 400, 400]);
});
