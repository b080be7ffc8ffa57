/** Further seeds of the scenario "collections" reach its rare situations. */
import { reachSituations } from "../reach_situations.ts";
import { runCollections } from "./collections.ts";
import { rareCollectionSituations } from "./situations.ts";

const search = { focus: "collections", run: runCollections, maxSeed: 20 };

Deno.test("through failovers, collections reach their rare situations", () =>
  reachSituations(search, false, rareCollectionSituations));

Deno.test("through shard moves, collections reach their rare situations", () =>
  reachSituations(search, true, [...rareCollectionSituations, "shard moved during a build"]));
