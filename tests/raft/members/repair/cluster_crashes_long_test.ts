/**
 * A small sample of the whole-cluster power failures that `deno task sim:crash-states` tests.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { runClusterCrashes } from "./cluster_crashes.ts";

Deno.test("if all nodes lose power simultaneously at any disk operation, no acknowledged append is lost", async () => {
  const { crashes, appends, violations } = await runClusterCrashes(60, { seed: 4, step: 13, period: 700 });
  console.log(`${crashes} crashes of all nodes, ${appends} appends`);
  assertEquals(violations, []);
  assertEquals(crashes, 60);
});
