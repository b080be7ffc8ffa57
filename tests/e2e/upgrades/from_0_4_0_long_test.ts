/** Tests a rolling upgrade from release 0.4.0. */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from commit 642aa849 in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "642aa849", clusterVersion: 9, switchesVersion: true }));
