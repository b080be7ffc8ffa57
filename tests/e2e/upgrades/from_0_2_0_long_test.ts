/** Tests a rolling upgrade from release 0.2.0. The test ends by raising the cluster version. */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from 0.2.0 in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "0.2.0", clusterVersion: 7, switchesVersion: true }));
