/** Fixed seeds of the scenario "stops" for each kind of store. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../../../support/slow.ts";
import { type CounterName, Counters } from "../../reports/counters.ts";
import { stopSituations, voterSituations } from "./situations.ts";
import { runStops } from "./stops.ts";

/** A test runs only as many of these seeds as it needs to reach all situations. */
const maxSeed = 12;

async function check(isSharded: boolean, situations: readonly CounterName[]): Promise<void> {
  const counters = new Counters();
  const missing = () => situations.filter((name) => counters.of(name) === 0);
  for (let seed = 1; seed <= maxSeed && missing().length > 0; seed++) {
    const { violation, counts } = await runStops(seed, {}, isSharded);
    const replay = `deno task sim --seed ${seed} --trace --focus stops${isSharded ? " --shards" : ""}`;
    assertEquals(violation, null, `replay: ${replay}`);
    counters.addAll(counts);
  }
  assertEquals(missing(), [], "These never happened");
}

slow.test("instances with embedded voters stop, and lose no attempt while a majority is up", () =>
  check(false, [...stopSituations, ...voterSituations]));

slow.test("instances with ShardClerks stop, and lose no attempt while a majority is up", () =>
  check(true, stopSituations));
