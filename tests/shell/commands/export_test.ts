/** What an export says about expiry and about one moment, in virtual time. */
import { assert, assertAlmostEquals, assertEquals, assertGreater } from "@std/assert";
import { entriesOf } from "../../../kv/machine/backup_reading.ts";
import { entriesOfShards } from "../../../kv/shards/backup/file.ts";
import { type Clerk, KvServer, type ShardClerk, step } from "../../../kv/mod.ts";
import { openBackup, saveBackup } from "../../../raft/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { inWorld } from "../../kv/shards/in_world.ts";
import { stores, withShardedStore } from "../../streams/stores.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { simulate, started } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext } from "../fakes.ts";

interface Line {
  readonly key: string;
  readonly expiresAtMs?: number;
}

async function run(clerk: Clerk | ShardClerk, line: string, code = 0): Promise<{ lines: Line[]; notes: string[] }> {
  const { context, output } = fakeContext({ clerk });
  assertEquals(await new LineRunner(context).run(line), code, output.notes.join());
  const lines = output.results.flatMap((text) => text.split("\n")).map((text) => JSON.parse(text));
  return { lines, notes: output.notes };
}

async function importInto(clerk: Clerk | ShardClerk, lines: readonly Line[]): Promise<string[]> {
  await using cleanup = new AsyncDisposableStack();
  const path = cleanup.adopt(Deno.makeTempFileSync(), (path) => Deno.removeSync(path));
  Deno.writeTextFileSync(path, lines.map((line) => JSON.stringify(line)).join("\n"));
  return (await run(clerk, `import ${path}`)).notes;
}

const hourMs = 3_600_000;

for (const [name, withStore] of Object.entries(stores)) {
  slow.test(`export, ${name}: a key keeps its time of expiry, and does not return after it`, async () => {
    let lines: Line[] = [];
    await withStore(async (store) => {
      const clerk = store.clerk();
      await using lease = await clerk.lease({ ttlMs: 10_000 });
      await clerk.put("leased", "", { lease: lease.id });
      await clerk.put("long", "", { ttlMs: hourMs });
      await clerk.put("permanent", "");
      await clerk.put("session", "", { ttlMs: 20_000 });
      const startMs = clerk.clock.wallMs();
      lines = (await run(clerk, "export")).lines.toSorted((one, other) => one.key < other.key ? -1 : 1);
      assertEquals(lines.map(({ expiresAtMs = startMs }) => Math.round((expiresAtMs - startMs) / 10_000)), [
        1,
        360,
        0,
        2,
      ]);
      // The import comes a minute later.
      const shiftMs = Math.round(Date.now() - startMs - 60_000);
      lines = lines.map((line) => line.expiresAtMs ? { ...line, expiresAtMs: line.expiresAtMs + shiftMs } : line);
    });
    await using target = await KvServer.inMemory();
    await using clerk = target.clerk();
    const notes = ["2 keys imported", "Keys that expire: 1", "Keys that have expired, and were skipped: 2"];
    assertEquals(await importInto(clerk, lines), notes);
    assertEquals((await clerk.range()).entries.map(({ key }) => key), ["long", "permanent"]);
    assertAlmostEquals(await clerk.ttl("long") ?? 0, hourMs - 60_000, 20_000);
  });
}

Deno.test("export: in a backup, the time since it was saved counts for a leased key too", async () => {
  await using cleanup = new AsyncDisposableStack();
  const directory = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const server = cleanup.use(await KvServer.start({ dataDir: `${directory}/n1`, listen: "127.0.0.1:0", onEvent() {} }));
  const clerk = cleanup.use(server.clerk());
  await clerk.put("leased", "", { lease: await clerk.grantLease(3 * hourMs) });
  await saveBackup(`${directory}/backup`, [server.address]);
  const backup = await openBackup(`${directory}/backup`);
  for (const [ageMs, remainingMs] of [[hourMs, 2 * hourMs], [4 * hourMs, 1]] as const) {
    const nowMs = backup.info.clusterTimeMs + ageMs;
    assertEquals((await Array.fromAsync(entriesOf(backup, { ttls: true, nowMs })))[0]?.ttlMs, remainingMs);
  }
});

slow.test("export: in a backup of shards, the time since it was saved counts for a leased key too", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    await using lease = await clerk.lease({ ttlMs: 30_000 });
    await clerk.put("leased", "", { lease: lease.id });
    const backup = await world.saveShards();
    const nowMs = backup.clusterTimeMs! + 20_000;
    assertEquals((await Array.fromAsync(entriesOfShards(backup, { ttls: true, nowMs })))[0]?.ttlMs, 10_000);
  }));

/** Writes more keys to one shard than a page holds. */
async function fill(clerk: ShardClerk, prefix: string): Promise<number> {
  const count = 5;
  for (let at = 0; at < count; at++) await clerk.put(`${prefix}m${at}`, "v".repeat(1_000_000), { ttlMs: hourMs });
  return count;
}

// The shell measures its calls in real time, which the guard forbids.
const twoGroups = {
  guard: false,
  limitMs: 300_000,
  start: (simulation: Simulation) =>
    started(ShardedWorld)(simulation, { groups: [1, 2], shardCount: 2, hashTags: true }),
};

slow.test("export: a large shard is read at one moment, also while it moves", () =>
  simulate(twoGroups, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const [writer, clerk] = [world.clerk(), world.clerk()];
    const count = await fill(writer, "{q}/");
    // Like a job, this key goes from one state to another, in a transaction.
    const places = ["{q}/a", "{q}/z"];
    await writer.put("{q}/a", "job");
    let moves = 0;
    let isDone = false;
    const writing = (async () => {
      for (; !isDone; moves++) {
        await writer.transaction({ then: [step.delete(places[moves % 2]!), step.put(places[1 - moves % 2]!, "job")] });
      }
    })();
    let hasMoved = false;
    const moving = controller.join(world.groups(2)).then(() => controller.leave([1])).then(() => controller.settled())
      .finally(() => hasMoved = true);
    for (let round = 0; round < 2 || !hasMoved; round++) {
      const { lines } = await run(clerk, "export");
      assertEquals(lines.filter(({ key }) => places.includes(key)).length, 1);
      assertEquals(lines.filter(({ expiresAtMs }) => expiresAtMs !== undefined).length, count);
    }
    isDone = true;
    await Promise.all([writing, moving]);
    assertGreater(moves, 2);
  }));

slow.test("export: a token for a prefix reads that part of a large shard, and no other", () =>
  withShardedStore(async (store) => {
    const count = await fill(store.clerk(), "{q}/own/");
    await store.clerk().put("{q}/other", "");
    const admin = await store.tokens().add({ name: "ops", read: true, write: true, admin: true, prefix: null });
    const rights = { name: "app", read: true, write: false, admin: false, prefix: "{q}/own/" };
    const clerk = store.clerk(await store.tokens(admin).add(rights));
    assertEquals((await run(clerk, "export --prefix {q}/own/")).lines.length, count);
    const refused = await run(clerk, "export --prefix {q}/", 1);
    assert(refused.lines.length === 0 && /token/.test(refused.notes.join()), refused.notes.join());
  }));
