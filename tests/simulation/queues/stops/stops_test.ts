/** Fixed seeds of the scenario "stops" for each kind of store. The swarms run more. */
import { slow } from "../../../support/slow.ts";
import { reachSituations } from "../../reach_situations.ts";
import { stopSituations, voterSituations } from "./situations.ts";
import { runStops } from "./stops.ts";

const search = { focus: "stops", run: runStops, maxSeed: 36 };

slow.test("instances with embedded voters stop, and lose no attempt while a majority is up", () =>
  reachSituations(search, false, [...stopSituations, ...voterSituations]));

slow.test("instances with ShardClerks stop, and lose no attempt while a majority is up", () =>
  reachSituations(search, true, stopSituations));
