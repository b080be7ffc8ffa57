/** A short version of `deno task test:kill-campaign --deploys N`. */
import { assertEquals } from "@std/assert";
import { runDeployCampaign } from "./deploy_campaign.ts";

Deno.test("two deploys of three instances cost their long jobs no attempt, and no slot", async () => {
  assertEquals(await runDeployCampaign(2), { handBacks: 24, problems: [] });
});
