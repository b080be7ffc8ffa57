/** The collections of 0.15.0, whose client wrote the indexes itself. `old_disks/record.ts` has their writes. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { collection, CollectionError } from "../../kv/collections/mod.ts";
import { parseCatalog } from "../../kv/state/collections/catalog.ts";
import type { Clerk } from "../../mod.ts";
import { simulatedTests } from "../support/simulate.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { ada, bob, eve, type User, userIndexes } from "./old_disks/programs.ts";
import { restoreOldDisks } from "./old_disks/restore.ts";

const test = simulatedTests({
  topic: "collections of 0.15.0",
  limitMs: 120_000,
  start: (simulation) => new KvCluster(simulation, { size: 1 }),
});

async function indexesOf(clerk: Clerk, name: string) {
  return parseCatalog(await clerk.get(`${name}@meta/catalog`))?.indexes ?? [];
}

/** Opens a recording, and waits until the store has adopted the indexes of `users`, or failed to. */
async function open(cluster: KvCluster, recording: string): Promise<Clerk> {
  await restoreOldDisks(cluster.simulation, recording);
  await cluster.startAll();
  const clerk = cluster.client();
  const isSettled = async () => (await indexesOf(clerk, "users")).every(({ kept, failure }) => kept || failure);
  await cluster.until("the indexes", isSettled);
  return clerk;
}

/** Asserts that the records are these, in the order of their ages, and that the indexes have nothing else. */
async function assertUsers(clerk: Clerk, ...expected: User[]): Promise<void> {
  const users = collection(clerk, "users", userIndexes);
  assertEquals<unknown>((await users.list({ index: "byAge" })).records, expected);
  for (const user of expected) assertEquals<unknown>(await users.getBy("email", user.email), user);
  assertEquals(
    [await users.count(), await clerk.count({ prefix: "users@i/" })],
    [expected.length, 2 * expected.length],
  );
}

test("what its client wrote at cluster version 12 is replayed", async (cluster) => {
  const clerk = await open(cluster, "users of an old client, version 12");
  await assertUsers(
    clerk,
    { ...ada, email: bob.email },
    { ...bob, email: ada.email },
    { id: "eve", email: "new@x", age: 8 },
  );
  assertEquals((await indexesOf(clerk, "pets")).map(({ kept }) => kept), [true, true]);
  const pets = collection(clerk, "pets", { unique: { name: ["name"] }, indexes: { byLegs: ["legs"] } });
  assertEquals((await pets.list({ index: "byLegs", equals: [4] })).records, [{ id: "rex", name: "rex", legs: 4 }]);
  assertEquals((await assertRejects(() => pets.insert({ name: "rex" }), CollectionError)).code, "taken");
});

test("indexes that an edit had spoiled are repaired", async (cluster) => {
  const clerk = await open(cluster, "users edited by hand, version 10");
  await assertUsers(clerk, eve, { id: "ada", email: "edited@x", age: 5 }, { id: "kim", email: "kim@x", age: 6 });
  await collection(clerk, "users", userIndexes).insert(bob);
});

test("a duplicate from an edit is reported, and no record is lost", async (cluster) => {
  const clerk = await open(cluster, "users with a duplicate, version 10");
  const states = (await indexesOf(clerk, "users")).map(({ unique, kept, failure }) => [unique, kept ?? failure]);
  assertEquals(states.sort(), [[false, true], [true, { code: "taken", id: "twin", holder: "ada" }]]);
  const users = collection(clerk, "users", { indexes: userIndexes.indexes });
  assertEquals((await users.list({ index: "byAge" })).records.map(({ id }) => id), ["ada", "bob", "eve", "twin"]);
  assert(await users.delete("twin"));
  await collection(clerk, "users", userIndexes).sync();
  await assertUsers(clerk, ada, bob, eve);
});
