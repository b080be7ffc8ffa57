/** The collections and clients of 0.15.0, which wrote the indexes itself, through the switch to cluster version 11. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { parseCatalog } from "../../kv/state/collections/catalog.ts";
import { firstVersions } from "../../kv/legacy/versions.ts";
import type { Clerk } from "../../mod.ts";
import { currentVersion } from "../../raft/core/version.ts";
import type { Simulation } from "../../raft/testing/mod.ts";
import { importBundle, importOldestPeer, type ReleaseModule } from "../support/oldest_peer.ts";
import { simulate } from "../support/simulate.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { slow } from "../support/slow.ts";

type Collections = typeof import("../../kv/collections/mod.ts");

const declared = { unique: { email: ["email"] }, indexes: { byAge: ["age"] } } as const;
const upgradeAfterMs = 5_000;
const [ada, bob, eve] = ["ada", "bob", "eve"].map((id, age) => ({ id, email: `${id}@x`, age })) as [User, User, User];

type User = { id: string; email: string; age: number };

const setting = (fields: Partial<User>) => <Stored>(user: Stored) => ({ ...user, ...fields });

/** A cluster that 0.15.0 has started, and a client of that release with a collection of three users. */
class Scene {
  readonly clerk: Clerk;
  readonly users;

  constructor(readonly cluster: KvCluster, readonly release: ReleaseModule, readonly old: Collections) {
    this.clerk = new release.Clerk(cluster.addresses, cluster.platform("old client"));
    this.users = old.collection(this.clerk, "users", declared);
  }

  get versions(): number[] {
    return [...new Set([...this.cluster.servers.values()].map((server) => server.status().clusterVersion))];
  }

  async restart(id: string, release?: ReleaseModule): Promise<void> {
    await this.cluster.stop(id);
    await this.cluster.start(id, { release });
    await this.clerk.put("restarted", id);
  }

  /** Upgrades all nodes, and waits until the store has adopted the indexes of `users`, or failed to. */
  async upgrade(): Promise<void> {
    for (const id of this.cluster.ids) await this.restart(id);
    await this.untilSettled("users");
  }

  untilSettled(name: string): Promise<void> {
    const isSettled = async () => (await this.indexesOf(name)).every(({ kept, failure }) => kept || failure);
    return this.cluster.until(`the indexes of ${name}`, isSettled, 3 * upgradeAfterMs);
  }

  async indexesOf(name: string) {
    return parseCatalog(await this.clerk.get(`${name}@meta/catalog`))?.indexes ?? [];
  }

  /** Asserts that the records are these, in the order of their ages, and that the indexes have nothing else. */
  async assertUsers(...expected: User[]): Promise<void> {
    const { users, clerk } = this;
    assertEquals<unknown>((await users.list({ index: "byAge" })).records, expected);
    for (const user of expected) assertEquals<unknown>(await users.getBy("email", user.email), user);
    assertEquals(
      [await users.count(), await clerk.count({ prefix: "users@i/" })],
      [expected.length, 2 * expected.length],
    );
  }

  async assertTaken(write: Promise<unknown>): Promise<void> {
    assertEquals((await assertRejects(() => write, this.old.CollectionError)).code, "taken");
  }
}

function test(name: string, size: number, run: (scene: Scene) => Promise<void>): void {
  slow.test(`collections of 0.15.0: ${name}`, async () => {
    // Modules load in real time, and so before the simulation.
    const release = await importOldestPeer();
    const old = await importBundle<Collections>("0.15.0", "collections.js.gz");
    const start = (simulation: Simulation) => new KvCluster(simulation, { size, upgradeAfterMs });
    await simulate({ start, limitMs: 120_000 }, async (cluster) => {
      await cluster.startAll({ release });
      const scene = new Scene(cluster, release, old);
      await scene.users.sync();
      for (const user of [ada, bob, eve]) await scene.users.insert(user);
      await run(scene);
    });
  });
}

test("the switch waits for all members and for the delay, and a node can go back until then", 3, async (scene) => {
  const { cluster: { simulation }, users, release } = scene;
  const stored = await scene.indexesOf("users");
  for (const id of ["n1", "n2"]) await scene.restart(id);
  await simulation.sleep(2 * upgradeAfterMs);
  await scene.restart("n3");
  await simulation.sleep(upgradeAfterMs / 2);
  await users.update("ada", setting({ age: 9 }));
  await scene.restart("n1", release);
  await simulation.sleep(2 * upgradeAfterMs);
  assertEquals([scene.versions, await scene.indexesOf("users")], [[firstVersions.hasCollections - 1], stored]);

  await scene.restart("n1");
  await scene.untilSettled("users");
  await scene.assertUsers(bob, eve, { ...ada, age: 9 });
  assertEquals(scene.versions, [currentVersion]);
});

test("its client reads and writes after the switch", 1, async (scene) => {
  const { users, clerk, old } = scene;
  await scene.upgrade();
  await scene.assertUsers(ada, bob, eve);
  const kim = { id: "kim", email: "kim@x", age: 7 };
  await users.insert(kim);
  await scene.assertTaken(users.insert({ email: "ada@x" }));
  await scene.assertTaken(users.update("bob", setting({ email: "kim@x" })));
  await users.update("eve", setting({ email: "new@x", age: 8 }));
  assert(await users.delete("kim"));
  await old.transact(clerk, async (tx) => {
    await users.update("ada", setting({ email: "spare@x" }), { tx });
    await users.update("bob", setting({ email: ada.email }), { tx });
    await users.update("ada", setting({ email: bob.email }), { tx });
  });
  await users.sync();
  await scene.assertUsers(
    { ...ada, email: bob.email },
    { ...bob, email: ada.email },
    { id: "eve", email: "new@x", age: 8 },
  );
  assertEquals(await users.getBy("email", eve.email), null);
});

test("its client starts a collection, and adds an index, after the switch", 1, async (scene) => {
  const { clerk, old } = scene;
  await scene.upgrade();
  const pets = old.collection(clerk, "pets", { unique: { name: ["name"] } });
  const rex = await pets.insert({ name: "rex", legs: 4 });
  await scene.assertTaken(pets.insert({ name: "rex" }));
  assertEquals(await pets.getBy("name", "rex"), rex);

  const next = old.collection(clerk, "pets", { unique: { name: ["name"] }, indexes: { byLegs: ["legs"] } });
  await next.sync();
  assertEquals((await next.list({ index: "byLegs", equals: [4] })).records, [rex]);
  assertEquals((await scene.indexesOf("pets")).map(({ kept }) => kept), [true, true]);

  // The build fails on a duplicate, and sync() must not repeat it for ever.
  await pets.insert({ name: "tom", legs: 4 });
  const syncing = old.collection(clerk, "pets", { unique: { legs: ["legs"] } }).sync({ timeoutMs: Infinity });
  await assertRejects(() => syncing, scene.release.ClerkError, "refused");
});

test("indexes that an edit had spoiled are repaired", 1, async (scene) => {
  const { clerk, users } = scene;
  const edited = { id: "ada", email: "edited@x", age: 5 };
  const added = { id: "kim", email: "kim@x", age: 6 };
  for (const { id, ...fields } of [edited, added]) await clerk.putJson(`users/${id}`, fields);
  await clerk.delete("users/bob");
  assertEquals(await users.getBy("email", added.email), null);
  await scene.upgrade();
  await scene.assertUsers(eve, edited, added);
  await users.insert(bob);
});

test("a duplicate from an edit is reported, and no record is lost", 1, async (scene) => {
  const { clerk, users } = scene;
  await clerk.putJson("users/twin", { email: ada.email, age: 5 });
  await scene.upgrade();
  const states = (await scene.indexesOf("users")).map(({ unique, kept, failure }) => [unique, kept ?? failure]);
  assertEquals(states.sort(), [[false, true], [true, { code: "taken", id: "twin", holder: "ada" }]]);
  assertEquals((await users.list({ index: "byAge" })).records.map(({ id }) => id), ["ada", "bob", "eve", "twin"]);
  assert(await users.delete("twin"));
  await scene.assertUsers(ada, bob, eve);
});
