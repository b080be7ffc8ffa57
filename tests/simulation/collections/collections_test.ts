/** Fixed seeds of the scenario "collections" for each kind of store. The swarms run more. */
import { slow } from "../../support/slow.ts";
import { reachSituations } from "../reach_situations.ts";
import { runCollections } from "./collections.ts";
import { collectionSituations } from "./situations.ts";

const search = { focus: "collections", run: runCollections, maxSeed: 8 };

slow.test("through failovers, each call of a collection is right, and each job completes once", () =>
  reachSituations(search, false, collectionSituations));

slow.test("through shard moves, each call of a collection is right, and each job completes once", () =>
  reachSituations(search, true, collectionSituations));
