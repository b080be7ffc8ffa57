/** Tests a rolling upgrade from the first release. Its bundle has no `Lock`, so only the new clients take the lock. */
import { firstVersion } from "../../../raft/core/version.ts";
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from 0.1.0-early in which one node is rolled back, no call fails and each call is applied exactly once", () =>
  upgradeUnderLoad({ name: "0.1.0-early", clusterVersion: firstVersion, switchesVersion: false }));
