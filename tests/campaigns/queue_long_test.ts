/** A short version of `deno task test:kill-campaign --jobs N`. */
import { assertEquals, assertGreater } from "@std/assert";
import { runQueueCampaign } from "./queue_campaign.ts";

Deno.test("the writes of 1,000 jobs commit exactly once, although workers and a leader are killed", async () => {
  const { workerKills, interrupted, problems } = await runQueueCampaign(1_000, 1);
  assertEquals(problems, []);
  assertGreater(workerKills, 0);
  assertGreater(interrupted, 0);
});
