/** A value that changes in memory must stop its node before any snapshot of it is kept. */
import { assert, assertEquals, assertMatch, assertRejects, assertThrows } from "@std/assert";
import type { Clerk } from "../../../kv/mod.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { CorruptStateError } from "../../../kv/state/corruption.ts";
import { flipBits, WrittenStores } from "../../support/bit_flips.ts";
import { simulate } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { until } from "../../support/until.ts";
import { Replica, restoredFrom } from "../replica.ts";
import { inWorld } from "../shards/in_world.ts";

const keys = Array.from({ length: 20 }, (_, at) => `k${10 + at}`);
const victim = "k21";
const message = /the value of "k21" in memory is not what was written\. The node's files are intact.* runtime/;

/** Turns the scrub off, which would find the value first. */
function useLayout(layout: string): Disposable {
  const smallStoreKeys = layout === "packed" ? 0 : 32_768;
  return setThresholds({ "kvEntry.smallStoreKeys": smallStoreKeys, "kvPackedMap.leafSize": 4, "kvScrub.keys": 0 });
}

function replicaWith(value: string | Uint8Array): Replica {
  return new Replica(...keys.map((key) => ({ kind: "put" as const, key, value })));
}

for (const layout of ["packed", "loose"]) {
  Deno.test(`snapshot check: finds each flipped bit of a ${layout} value`, () => {
    using _layout = useLayout(layout);
    for (const value of ["plain text", "заказ", "🎉", Uint8Array.of(0, 255)]) {
      const { machine } = replicaWith(value);
      for (let bit = 1; bit < 256; bit *= 2) {
        assertEquals(flipBits(machine.state.store, victim, bit), layout);
        assertMatch(assertThrows(() => [...machine.snapshot()], CorruptStateError).message, message);
        flipBits(machine.state.store, victim, bit);
      }
      const restored = restoredFrom(machine.snapshot());
      assertEquals(restored.statistics(), machine.statistics());
      assertEquals(restored.state.store.entry(victim)?.value, value);
    }
  });

  const occasions: Record<string, (clerk: Clerk) => Promise<unknown>> = {
    "a snapshot": (clerk) => clerk.put("large", "x".repeat(400_000)).catch(() => {}),
    "a spare": (clerk) => clerk.put("large", "x".repeat(70_000)),
    "an export": (clerk) => assertRejects(() => Array.fromAsync(clerk.snapshot())),
  };
  for (const [occasion, cause] of Object.entries(occasions)) {
    Deno.test(`snapshot check: ${occasion} of a wrong ${layout} value stops a single node, which loses nothing`, () =>
      withWrongValue(layout, 1, async (cluster, clerk) => {
        await cause(clerk);
        const { node } = cluster.server("n1").service;
        await cluster.until("the node stops", () => node.state === "failed");
        assertMatch(`${node.failure}`, message);
        await cluster.stop("n1");
        await cluster.start("n1");
        assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
      }));
  }

  slow.test(`snapshot check: a cluster keeps serving when its leader has a wrong ${layout} value`, () =>
    withWrongValue(layout, 3, async (cluster, clerk) => {
      const leader = cluster.leader()!;
      await clerk.put("large", "x".repeat(400_000));
      await cluster.until("the leader stops", () => cluster.server(leader).service.node.state === "failed");
      await clerk.append(victim, "!");
      assertEquals(await clerk.get(victim), "k21!");
      await cluster.stop(leader);
      await cluster.start(leader);
      const hashes = () => new Set(cluster.ids.map((id) => cluster.server(id).status().hash));
      await cluster.until("the replicas are equal", () => hashes().size === 1);
    }));
}

async function withWrongValue(layout: string, size: number, test: (cluster: KvCluster, clerk: Clerk) => Promise<void>) {
  using _layout = useLayout(layout);
  using stores = new WrittenStores(victim);
  using _spares = setThresholds({ "spare.delayMs": 1000 });
  await simulate({ limitMs: 300_000, size, maxRaftState: 300_000 }, async (cluster) => {
    const clerk = cluster.client();
    await Promise.all(keys.map((key) => clerk.put(key, key)));
    assertEquals(flipBits(stores.first, victim), layout);
    await test(cluster, clerk);
  });
}

slow.test("snapshot check: a wrong value stops the server that sends its shard, and another one sends it", async () => {
  using _layout = useLayout("loose");
  using stores = new WrittenStores(victim);
  const reasons: Error[] = [];
  const onStopped = (_name: string, reason: Error) => void reasons.push(reason);
  await inWorld({ groups: [1, 2], shardCount: 2, maxRaftState: null, onStopped }, async (world, { clock }) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await world.clerk().put(victim, "intact");
    flipBits(stores.first, victim);
    await controller.join(world.groups(2));
    await controller.leave([1]);
    await until("a server stops", () => reasons.length > 0, { clock });
    assertMatch(`${reasons}`, message);
    assertEquals(await world.clerk().get(victim), "intact");
  });
});

Deno.test("snapshot check: finds a wrong key version, half a surrogate pair, and a wrong entry of Deno KV", () => {
  for (const [change, part] of [[{ version: 3 }, "a key or its version"], [{ value: "\ud83c" }, victim]] as const) {
    const { machine } = replicaWith("값");
    Object.assign(machine.state.store.entry(victim)!, change);
    assertThrows(() => [...machine.snapshot()], CorruptStateError, part);
  }
  const machine = new KvMachine();
  const data = Uint8Array.of(1);
  machine.state.table.set("key", { data, encoding: 3, version: 1, expiresAtMs: 0 });
  data[0] = 3;
  assertThrows(() => [...machine.snapshot()], CorruptStateError, "an entry of Deno KV");
});

Deno.test("snapshot check: the scrub that precedes a backup also stops the node", async () => {
  const { promise, resolve } = Promise.withResolvers<Error>();
  const machine = restoredFrom(replicaWith("value").machine.snapshot(), new KvMachine({ onCorrupt: resolve }));
  flipBits(machine.state.store, victim);
  assert(assertThrows(() => machine.digest(), CorruptStateError) === await promise);
});

Deno.test("snapshot check: an increment does not give a wrong number a valid hash", () => {
  const { store } = replicaWith("1").machine.state;
  Object.assign(store.entry(victim)!, { value: "3" });
  assertThrows(() => store.increment(victim, 1), CorruptStateError, victim);
});
