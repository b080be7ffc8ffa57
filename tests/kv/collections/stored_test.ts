import { assert, assertEquals, assertRejects } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { collection, CollectionError } from "../../../kv/collections/mod.ts";
import { Collection, openStored } from "../../../kv/internal_collections.ts";

Deno.test("a stored collection names its indexes by their fields, and never brings back a dropped one", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  assertEquals(await openStored(clerk, "users"), null);
  await collection(clerk, "users", { indexes: { byTeam: ["team", "age"] } }).insert({ id: "a", team: "red", age: 1 });

  const handle = await openStored(clerk, "users");
  assert(handle !== null);
  const users = new Collection<unknown, { team: string }, unknown, Record<string, ["team"]>>(handle);
  const query = { index: "team,age", equals: ["red"] } as const;
  assertEquals(await users.count(query), 1);

  await collection(clerk, "users").sync({ prune: true });
  await assertRejects(() => users.count(query), CollectionError, "was dropped");
  assertEquals((await openStored(clerk, "users"))?.indexes, []);
});
