/** Fixed seeds of the scenario "generations" for each kind of store. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runGenerations } from "./generations.ts";

for (const isSharded of [false, true]) {
  slow.test(`generations: each restore or recovery issues higher numbers, in any order${isSharded ? ", with shards" : ""}`, async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const { violation } = await runGenerations(seed, {}, isSharded);
      const flags = `--focus generations${isSharded ? " --shards" : ""}`;
      assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace ${flags}`);
    }
  });
}
