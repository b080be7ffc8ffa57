/** Tests that the data of every release reaches storage format 8 (cluster version 12) whole, and opens again. */
import { assert, assertEquals, assertGreater, assertLessOrEqual } from "@std/assert";
import { Buffer } from "node:buffer";
import { globSync } from "node:fs";
import { basename, dirname } from "node:path";
import * as collections from "../../kv/collections/mod.ts";
import { KvMachine } from "../../kv/machine/machine.ts";
import { ShardGroupMachine } from "../../kv/shards/machine/machine.ts";
import { owned } from "../../kv/state/entry.ts";
import { rebuildStore } from "../../kv/stopped_store.ts";
import { firstVersions } from "../../kv/legacy/versions.ts";
import { Clerk, KvServer, type KvServerOptions, ShardClerk, ShardServer } from "../../mod.ts";
import { Sessions } from "../../raft/rsm/service/server/sessions.ts";
import { until } from "../support/until.ts";
import { address, coverBySnapshot } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";
import { releases } from "./releases.ts";

type Machine = Awaited<ReturnType<typeof rebuildStore>>["machine"];

/** The names of the nodes that run a program, and no store. */
const programNode = /^[rmj]\d$/;

function storesOf(machine: Machine): KvMachine[] {
  if (!(machine instanceof ShardGroupMachine)) {
    return [(machine as Sessions<never, never, never, never>).inner as never];
  }
  return [...machine.state.serving].sort(([left], [right]) => left - right).map(([, { store }]) => store);
}

function contentsOf({ state: { store, expiries, leases, table, idempotency } }: KvMachine): unknown {
  const entries = Array.from(store.entries.range(), ([key, entry]) => {
    const { value, version } = owned(entry);
    return [key, value, version, expiries.expiryOf(key), leases.leaseOf(key)];
  });
  return { entries, leases: leases.size, table: [table.size, table.digest], records: idempotency.size };
}

async function snapshotOf(machine: Machine): Promise<Uint8Array[]> {
  return await Array.fromAsync((await machine.snapshot()).chunks(), (chunk) => chunk.slice());
}

/** Starts a cluster at version 12 until each node has a compact snapshot, and then again. */
async function checkRestart(data: StoredData, nodes: readonly (KvServerOptions & { dataDir: string })[]) {
  const run = async (step: (servers: KvServer[], clerk: Clerk) => Promise<unknown>): Promise<unknown> => {
    await using stack = new AsyncDisposableStack();
    const servers: KvServer[] = [];
    for (const node of nodes) {
      servers.push(stack.use(await KvServer.start({ ...node, upgradeAfterMs: 0, maxRaftState: 4_000 })));
    }
    const clerk = stack.use(new Clerk(nodes.map(({ listen }) => listen), data.client));
    const before = await Array.fromAsync(clerk.snapshot());
    assertGreater(before.length, 2_000);
    await until(
      "the switch",
      () => servers.every((server) => server.status().clusterVersion >= firstVersions.isCompact),
    );
    await step(servers, clerk);
    assertEquals(await Array.fromAsync(clerk.snapshot()), before);
    await until("equal replicas", () => new Set(servers.map((server) => server.status().hash)).size === 1);
    return [before, servers[0]!.status().hash];
  };
  const first = await run(async (servers, clerk) => {
    for (const server of servers) await coverBySnapshot(server, () => clerk.delete("missing".repeat(500)));
  });
  for (const { dataDir } of nodes) {
    const newest = globSync(`${dataDir}/snapshot-*.snap`).sort().at(-1)!;
    assert(Buffer.from(await Deno.readFile(newest)).includes("balsa-kv\x06"), `${newest} is not compact`);
  }
  assertEquals(await run(() => Promise.resolve()), first);
}

for (const { name: release } of releases) {
  Deno.test(`data of ${release}: every store and shard keeps its contents in a compact snapshot`, async () => {
    await using data = await StoredData.of(release);
    const directories = globSync(`${data.directory}/**/meta`).map(dirname);
    const ofStores = directories.filter((directory) => !programNode.test(basename(directory)));
    assertGreater(ofStores.length, 6);
    for (const directory of ofStores) {
      const { machine, doubts, wrongSnapshots, newest } = await rebuildStore(directory, { index: Infinity });
      assertEquals([doubts, wrongSnapshots], [null, []]);
      const contents = storesOf(machine).map(contentsOf);
      const charges = storesOf(machine).map(({ state }) => state.store.memoryBytes);
      machine.usesVersion?.(firstVersions.isCompact, newest.clusterTimeMs);
      const snapshot = await snapshotOf(machine);
      const copy: Machine = machine instanceof ShardGroupMachine ? machine.emptyCopy() : new Sessions(new KvMachine());
      await copy.restore(ReadableStream.from(snapshot));
      assertEquals(storesOf(copy).map(contentsOf), contents, directory);
      assertEquals(await snapshotOf(copy), snapshot, directory);
      for (const [at, { state: { store } }] of storesOf(copy).entries()) {
        assert(store.accounting.format.isCompact, directory);
        assertLessOrEqual(store.memoryBytes, charges[at]!, directory);
      }
    }
  });

  Deno.test(`data of ${release}: a three-node store switches, and restarts from compact snapshots`, async () => {
    await using data = await StoredData.of(release);
    const peers = { n1: address(1), n2: address(2), n3: address(3) };
    const nodeOf = async ([id, listen]: [string, string]) => (
      { ...data.node, id, listen, peers, dataDir: await data.nodeAt(`store/${id}`) }
    );
    await checkRestart(data, await Promise.all(Object.entries(peers).map(nodeOf)));
  });

  Deno.test(`data of ${release}: a restored backup restarts from a compact snapshot`, async () => {
    await using data = await StoredData.of(release);
    await checkRestart(data, [await data.restored("store.backup")]);
  });
}

// Only this release could write both versions. Its store and its shard each log a put of `wideValue`, which only version
// 12 accepts, and a record, before and after the switch.
Deno.test("data of 0.17.0: a log with the switch to version 12 charges each write as its version did", async () => {
  await using data = await StoredData.of("0.17.0");
  // It fits into the quota as UTF-8, but not at the two bytes for each character that version 11 charges.
  const wideValue = "漢".padEnd(600_000, "a");
  const controllers = [address(2)];
  const node = (id: string, n: number) => data.soleNodeIn("switch", id, n);
  await using _store = await KvServer.start(await node("n1", 1));
  await using _controller = await KvServer.start({ ...await node("c1", 2), clusterName: "shard-controller" });
  await using _group = await ShardServer.start({ ...await node("a1", 3), group: 1, controllers });
  await using plain = new Clerk([address(1)], data.client);
  await using sharded = new ShardClerk(controllers, data.client);
  for (const clerk of [plain, sharded]) {
    assertEquals(await clerk.count({ prefix: "wide/11" }), 0, "the write before the switch must be refused");
    assert(await clerk.get("wide/12") === wideValue, "the write after the switch must be accepted");
    const users = collections.collection(clerk, "{a}/users", { unique: { email: ["email"] } });
    for (const id of ["11", "12"]) assertEquals((await users.getBy("email", `${id}@é`))?.id, id);
  }
});
