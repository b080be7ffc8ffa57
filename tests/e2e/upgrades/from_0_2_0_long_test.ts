/** Tests a rolling upgrade from release 0.2.0. The test ends by raising the cluster version. */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from commit bc2362f2 in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "bc2362f2", clusterVersion: 7, switchesVersion: true }));
