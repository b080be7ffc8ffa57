/**
 * How often a plain store and a shard group take snapshots. The default threshold's minimum is scaled down.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Clerk, ShardClerk } from "../../../kv/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { setThresholds } from "../../support/thresholds.ts";

const minimumBytes = 40_000;
const value = "v".repeat(10_000);
/** A store of 800 kB, and so a default threshold of 320 kB. */
const keys = 80;

/** A store on one server. */
interface Store {
  readonly clerk: Clerk | ShardClerk;
  snapshotBytes(): number;
  logBytes(): number;
  restart(): Promise<unknown>;
}

async function startPlain(simulation: Simulation, maxRaftState: number | undefined): Promise<Store> {
  const cluster = new KvCluster(simulation, { size: 1, maxRaftState, onEvent() {} });
  await cluster.startAll();
  return {
    clerk: cluster.client(),
    snapshotBytes: () => cluster.server("n1").status().snapshotBytes,
    logBytes: () => cluster.server("n1").status().logBytes,
    restart: () => cluster.stopAll().then(() => cluster.startAll()),
  };
}

async function startSharded(simulation: Simulation, maxRaftState: number | undefined): Promise<Store> {
  const world = new ShardedWorld(simulation, {
    groups: [1],
    servers: 1,
    hashTags: true,
    maxRaftState: maxRaftState ?? null,
  });
  world.startAll();
  await world.controller().join(world.groups(1));
  return {
    clerk: world.clerk(),
    snapshotBytes: () => world.server("g1-1")!.status().snapshotBytes,
    logBytes: () => world.server("g1-1")!.status().logBytes,
    restart: () => {
      world.kill("g1-1");
      return Promise.resolve(world.start("g1-1"));
    },
  };
}

for (const [name, start] of Object.entries({ "a store": startPlain, "a shard group": startSharded })) {
  /**
   * Defines a test on a filled store. `untilSnapshot` overwrites a key slowly, and returns the size of the log before
   * the write that caused a snapshot.
   */
  const test = (
    title: string,
    maxRaftState: number | undefined,
    body: (store: Store, untilSnapshot: () => Promise<number>) => Promise<void>,
  ): void =>
    Deno.test(`${name} ${title}`, async () => {
      using _thresholds = setThresholds({ "snapshot.defaultLogBytes": minimumBytes });
      using simulation = new Simulation({ seed: 1 });
      await simulation.run(async () => {
        const store = await start(simulation, maxRaftState);
        const untilSnapshot = async (): Promise<number> => {
          let bytesBefore: number;
          do {
            bytesBefore = store.logBytes();
            await store.clerk.put("key/0", value);
            await simulation.sleep(200);
          } while (store.logBytes() > bytesBefore);
          return bytesBefore;
        };
        for (let at = 0; at < keys; at++) await store.clerk.put(`key/${at}`, value);
        await simulation.sleep(1_000);
        await untilSnapshot();
        await body(store, untilSnapshot);
      });
    });

  test("lets a cheap log reach the default threshold, also after a restart", undefined, async (store, next) => {
    assertDueAt(await next(), store.snapshotBytes() / 4 + 3 * minimumBytes);
    const snapshotBytes = store.snapshotBytes();
    await store.restart();
    await store.clerk.get("key/0");
    assertDueAt(await next(), snapshotBytes / 4 + 3 * minimumBytes);
  });

  test("counts each write of a transaction toward a snapshot", undefined, async (store) => {
    const puts = Array.from({ length: 100 }, (_, at) => ({ kind: "put", key: `{tag}/${at}`, value: "" } as const));
    let bytesBefore: number;
    do {
      bytesBefore = store.logBytes();
      await store.clerk.txn({ then: puts });
    } while (store.logBytes() > bytesBefore);
    assert(bytesBefore < 1.2 * minimumBytes, `${bytesBefore} bytes of log`);
  });

  test("that has shrunk does not wait for a quarter of its old size", undefined, async (store, next) => {
    assertEquals(await store.clerk.deletePrefix("key/"), keys);
    assertDueAt(await next(), minimumBytes);
    assert(store.snapshotBytes() < minimumBytes);
  });

  for (const maxRaftState of [minimumBytes, 2 * minimumBytes]) {
    test(
      `keeps an explicit maxRaftState of ${maxRaftState / minimumBytes} times the default`,
      maxRaftState,
      async (_, next) => {
        assertDueAt(await next(), maxRaftState);
      },
    );
  }
}

/** Asserts that one more write takes a log of `logBytes` over the threshold. */
function assertDueAt(logBytes: number, thresholdBytes: number): void {
  const missingBytes = thresholdBytes - logBytes;
  assert(missingBytes >= 0 && missingBytes < 1.1 * value.length, `${logBytes} bytes of log, for ${thresholdBytes}`);
}
