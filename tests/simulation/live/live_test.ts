/** Fixed seeds of the scenario "live" for each kind of store. The swarms run more. */
import { slow } from "../../support/slow.ts";
import { reachSituations } from "../reach_situations.ts";
import { runLive } from "./live.ts";
import { liveSituations } from "./situations.ts";

const search = { focus: "live", run: runLive, maxSeed: 12 };

slow.test("through failovers, each live result is a page at one index", () =>
  reachSituations(search, false, liveSituations));

slow.test("through shard moves, each live result is a page at one index", () =>
  reachSituations(search, true, liveSituations));
