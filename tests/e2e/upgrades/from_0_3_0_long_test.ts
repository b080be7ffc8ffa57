/** Tests a rolling upgrade from release 0.3.0. */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from commit 70b3e3f3 in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "70b3e3f3", clusterVersion: 8, switchesVersion: true }));
