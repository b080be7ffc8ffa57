/** A short version of `deno task test:kill-campaign --deploys N`. */
import { assertEquals } from "@std/assert";
import { runDeployCampaign } from "./deploy_campaign.ts";

Deno.test("a deploy of three instances costs their long jobs no attempt, and no slot", async () => {
  assertEquals(await runDeployCampaign(1), { handBacks: 12, problems: [] });
});
