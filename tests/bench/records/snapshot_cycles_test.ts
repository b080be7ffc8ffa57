import { assertEquals } from "@std/assert";
import { untilNextSnapshots } from "./snapshot_cycles.ts";

Deno.test("bench: a cycle ends when the last server has saved a snapshot", async () => {
  const polls = [["1", "1"], ["2", "1"], ["2", "2"], ["3", "3"]];
  assertEquals(await untilNextSnapshots(() => polls.shift()!, 60_000), true);
  assertEquals(polls, [["3", "3"]]);
});

Deno.test("bench: a cycle that does not end in time is reported", async () => {
  assertEquals(await untilNextSnapshots(() => ["1"], 0), false);
});
