/** Collections on a store that cannot keep indexes. */
import { assertEquals, assertMatch } from "@std/assert";
import { numbers } from "../client/queue/world.ts";
import { inWorld } from "../shards/in_world.ts";
import { errorOf, outcomeOf, usersOf } from "./shop.ts";

Deno.test("collections: shards without hash tags refuse each write and query", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const users = usersOf(clerk);
    const calls = [users.sync(), users.list(), users.delete("a"), ...numbers(8).map(() => users.insert({}))];
    assertEquals(new Set(await Promise.all(calls.map(outcomeOf))), new Set(["crossShard"]));
    assertMatch((await errorOf(users.count())).message, /created without hash tags/);
  }));
