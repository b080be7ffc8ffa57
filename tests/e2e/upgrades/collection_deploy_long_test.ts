/**
 * Three instances of an app (`collection_instance.ts`) add a unique and a secondary index in a rolling deploy under
 * load, lose their leader twice meanwhile, and roll back. The indexes must then be exact, also in copies of the store.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { collection, CollectionError } from "../../../kv/collections/mod.ts";
import type { Clerk } from "../../../mod.ts";
import { Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";
import { declarations, randomFields, seeded, teams } from "./collection_instance.ts";
import { ids, type InstanceOptions, Instances } from "./instances.ts";

class App extends Instances {
  async redeploy(id: string, release: InstanceOptions["release"]): Promise<void> {
    await this.stop(id);
    this.start(id, release);
    await this.write(id);
  }

  /** Waits until each of these instances has made more writes. */
  async write(...ids: string[]): Promise<void> {
    await Promise.all(ids.map((id) => {
      const instance = this.running.get(id)!;
      const count = (): number => instance.output.match(/^kept /gm)?.length ?? 0;
      const goal = count() + 20;
      return instance.until(`writes of ${id}`, () => count() >= goal);
    }));
  }
}

const catalogOf = async (clerk: Clerk) => (await clerk.getJson("app/users@meta/catalog")).indexes;
const readiness = async (clerk: Clerk): Promise<boolean[]> => (await catalogOf(clerk)).map(({ ready }) => ready);

/** Compares each query with a scan, and returns the records. No index may need a build, which would hide a fault. */
async function assertExact(clerk: Clerk) {
  assertEquals(await readiness(clerk), [true, true]);
  const users = collection(clerk, "app/users", declarations.new);
  const all = await Array.fromAsync(users.scan());
  const byEmail = all.toSorted((one, other) => one.email < other.email ? -1 : 1);
  assertEquals(await Array.fromAsync(users.scan({ index: "email" })), byEmail);
  assertEquals(await Promise.all(all.slice(0, 500).map(({ email }) => users.getBy("email", email))), all.slice(0, 500));
  for (let team = 0; team < teams; team++) {
    const members = all.filter((user) => user.team === team).sort((one, other) => one.score - other.score);
    const query = { index: "byTeam", equals: [team] } as const;
    assertEquals(await Array.fromAsync(users.scan(query)), members);
    assertEquals(await users.count(query), members.length);
    const middle = members.filter(({ score }) => score >= -10 && score < 10).reverse();
    assertEquals(await Array.fromAsync(users.scan({ ...query, from: -10, to: 10, reverse: true })), middle);
  }
  // Queries skip an entry without a record.
  assertEquals(await clerk.count({ prefix: "app/users@i/" }), 2 * all.length);
  const duplicate = () => collection(clerk, "app/users", declarations.old).insert({ email: all[0].email });
  assertEquals((await assertRejects(duplicate, CollectionError)).code, "taken");
  return all;
}

Deno.test("indexes stay exact through a rolling deploy, two killed leaders, a rollback, a restore and an import", async () => {
  await using machines = new Machines(...ids, "restored", "imported");
  await using app = new App(machines, "collection_instance.ts");
  await using clerk = machines.client(...ids);
  for (const id of ids) app.start(id, "old");
  const old = collection(clerk, "app/users");
  await old.insertMany(Array.from({ length: seeded }, (_, at) => ({ id: `seed-${at}`, ...randomFields() })));
  await app.write(...ids);

  // The first new instance declares the indexes, and the leader dies. It returns with the old release.
  const [first, ...others] = ids;
  await app.stop(first);
  const builder = app.start(first, "new");
  await builder.prints("built email");
  app.start(await app.killLeader(...others), "old");
  await app.write(...others);

  // Then that instance is the leader that dies. The store finishes both builds, although no instance declares them now.
  app.start(await app.killLeader(first), "old");
  await app.write(...ids);
  await until("the builds", async () => `${await readiness(clerk)}` === "true,true");
  for (const id of [...others, first]) await app.redeploy(id, "new");
  const deployed = await catalogOf(clerk);

  for (const id of ids) await app.redeploy(id, "old");
  await app.write(...ids);
  await clerk.put("quiet", "yes");
  for (const instance of app.running.values()) await instance.prints("quiet\n");

  assertEquals(await catalogOf(clerk), deployed);
  const records = await assertExact(clerk);
  const stored = new Set(records.map(({ id }) => id));
  assertEquals(records.filter(({ id }) => id.startsWith("seed-")).length, seeded);
  assertEquals(app.reported("kept").filter((id) => !stored.has(id)), []);
  assertEquals(app.reported("deleted").filter((id) => stored.has(id)), []);

  const [backup, exported] = [`${machines.directory}/backup`, `${machines.directory}/keys.jsonl`];
  await machines.balsaOk("snapshot", "save", backup, ...machines.serversFlag(...ids));
  await Deno.writeTextFile(exported, await machines.balsaOk("export", ...machines.serversFlag(...ids)));
  for (const id of ids) await app.stop(id);

  const target = ["--id", "restored", "--data", machines.dataDir("restored"), ...machines.peersFlag(["restored"])];
  await machines.balsaOk("snapshot", "restore", backup, ...target);
  for (const id of ["restored", "imported"]) machines.start(id, { flags: machines.peersFlag([id]) });
  await machines.untilVoters("imported");
  await machines.balsaOk("import", exported, ...machines.serversFlag("imported"));
  for (const id of ["restored", "imported"]) {
    await using copy = machines.client(id);
    assertEquals(await assertExact(copy), records, id);
  }
});
