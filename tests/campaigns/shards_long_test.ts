import { assertEquals, assertGreater } from "@std/assert";
import { runCampaign } from "./shards_campaign.ts";

Deno.test("shards campaign: calls stay linearizable while shards move and real servers are killed", async () => {
  const report = await runCampaign({ quietMs: 5_000, movingMs: 40_000 });
  console.log(JSON.stringify(report));
  assertEquals(report.problem, null);
  for (const count of ["calls", "moves", "kills"] as const) assertGreater(report[count], 0, count);
});
