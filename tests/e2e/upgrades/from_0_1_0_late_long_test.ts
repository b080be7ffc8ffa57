/**
 * Tests a rolling upgrade from the last release in which clients did not queue for locks. The test ends by raising the
 * cluster version.
 */
import { upgradeUnderLoad } from "./rolling_upgrade.ts";

Deno.test("during a rolling upgrade from 0.1.0-late in which one node is rolled back, no call fails and the lock never has two holders", () =>
  upgradeUnderLoad({ name: "0.1.0-late", clusterVersion: 6, switchesVersion: true }));
