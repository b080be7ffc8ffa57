/** One seed of the scenario "collections" for each kind of store. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runCollections } from "./collections.ts";
import { clusterSituations } from "./situations.ts";

const situations = [
  ...clusterSituations,
  "record written although its answer was lost",
  "instance killed during its build",
];

async function check(isSharded: boolean): Promise<void> {
  const { violation, counts } = await runCollections(1, {}, isSharded);
  const replay = `deno task sim --seed 1 --trace --focus collections${isSharded ? " --shards" : ""}`;
  assertEquals(violation, null, `replay: ${replay}`);
  assertEquals(situations.filter((name) => !counts[name]), [], "These never happened");
}

slow.test("through failovers, each call of a collection is right, and each job completes once", () => check(false));
slow.test("through shard moves, each call of a collection is right, and each job completes once", () => check(true));
