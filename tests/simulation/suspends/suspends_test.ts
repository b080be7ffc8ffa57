/** Fixed seeds of the scenario "suspends" for each kind of store. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runSuspends } from "./suspends.ts";

for (const isSharded of [false, true]) {
  slow.test(`suspends: no TTL ends early or late after a suspend, or after a jump of one clock${isSharded ? ", with shards" : ""}`, async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const { violation } = await runSuspends(seed, {}, isSharded);
      const flags = `--focus suspends${isSharded ? " --shards" : ""}`;
      assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace ${flags}`);
    }
  });
}
