/** Fixed seeds of the scenario "collections" for each kind of store. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { type CounterName, Counters } from "../reports/counters.ts";
import { runCollections } from "./collections.ts";
import { clusterSituations } from "./situations.ts";

const situations: CounterName[] = [
  ...clusterSituations,
  "record written although its answer was lost",
  "instance killed during its build",
];

/** A test runs only as many of these seeds as it needs to reach the situations. */
const maxSeed = 8;

async function check(isSharded: boolean): Promise<void> {
  const counters = new Counters();
  const missing = () => situations.filter((name) => counters.of(name) === 0);
  for (let seed = 1; seed <= maxSeed && missing().length > 0; seed++) {
    const { violation, counts } = await runCollections(seed, {}, isSharded);
    const replay = `deno task sim --seed ${seed} --trace --focus collections${isSharded ? " --shards" : ""}`;
    assertEquals(violation, null, `replay: ${replay}`);
    counters.addAll(counts);
  }
  assertEquals(missing(), [], "These never happened");
}

slow.test("through failovers, each call of a collection is right, and each job completes once", () => check(false));
slow.test("through shard moves, each call of a collection is right, and each job completes once", () => check(true));
