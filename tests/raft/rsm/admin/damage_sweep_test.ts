/** What one flipped bit costs a single store with default options. */
import { assert, assertEquals } from "@std/assert";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";
import { sweepDamage } from "./damage_sweep.ts";

const sweep = { seed: 1, keys: 400, flips: scaled(50) };

slow.test("damage sweep: after an orderly close, no bit costs a key or needs a salvage", async () => {
  const { flips } = await sweepDamage({ ...sweep, ending: "close", pauseMs: 0 });
  assertEquals(flips.filter(({ keys, neededSalvage }) => keys < sweep.keys || neededSalvage), []);
});

slow.test("damage sweep: after a kill, a bit costs at most the keys since the newest snapshot", async () => {
  const { savedKeys, flips } = await sweepDamage({ ...sweep, ending: "kill", pauseMs: 45_000 });
  assert(savedKeys >= 0.7 * sweep.keys, `only ${savedKeys} keys are in a snapshot`);
  assertEquals(flips.filter(({ keys }) => keys < savedKeys), []);
});
