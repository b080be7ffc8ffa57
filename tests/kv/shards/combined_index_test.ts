/** The sum of the indexes of many shards exceeds 2^53. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { addIndex } from "../../../kv/shards/combined_index.ts";
import { inWorld } from "./in_world.ts";

Deno.test("a sum of indexes wraps around without losing a digit", () => {
  assertEquals(addIndex(5, 7), 12);
  assertEquals(addIndex(Number.MAX_SAFE_INTEGER - 1, 4), 3);
});

slow.test("with 700 shards, each write adds to the index of a page", () =>
  inWorld({ groups: [1, 2], servers: 1, shardCount: 700, maxRaftState: null }, async (world) => {
    await using controller = world.controller();
    await controller.join(world.groups(1, 2));
    await using clerk = world.clerk();
    await clerk.put("key", "first");
    const { index } = await clerk.range();
    assert(Number.isSafeInteger(index));
    await clerk.put("key", "second");
    assertEquals((await clerk.range()).index, index + 1);
  }));
