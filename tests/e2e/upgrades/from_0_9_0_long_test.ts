/** Tests a rolling upgrade from release 0.9.0. */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from 0.9.0 in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "0.9.0", clusterVersion: 10, switchesVersion: false }));
