/**
 * The sharded store in the archives whose shards are about to move. What {@link writeMovingShards} writes must never
 * change, because `write.ts` ran it.
 *
 * @module
 */
import type { ShardClerk } from "../../../mod.ts";
import type { Network } from "../../../raft/mod.ts";
import { recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions, stages } from "./stages.ts";

/** The numbers of the servers' addresses. */
export const movingServers = { c1: 2, a1: 3, b1: 4 } as const;

/** Enough keys to have some in each shard. */
export const movingKeys: readonly string[] = Array.from({ length: 60 }, (_, at) => `k${at}`);

/** Increments each key to 1. A repetition changes nothing, because of the idempotency keys. */
export function incrementOnce(clerk: ShardClerk): Promise<number[]> {
  return Promise.all(movingKeys.map((key) => clerk.increment(key, 1, { idempotencyKey: key })));
}

/** Returns a network that cannot reach group 1 until `isHealed` returns true. */
export function withoutGroup1(network: Network, isHealed: () => boolean = () => false): Network {
  return {
    listen: (...values) => network.listen(...values),
    connect(to, options) {
      if (to === address(movingServers.a1) && !isHealed()) return Promise.reject(new Error("partitioned"));
      return network.connect(to, options);
    },
  };
}

/**
 * Writes a store whose group 2 cannot reach group 1. In each stage, group 1 gets two leaving shards. One of them is
 * then assigned back, which group 2 must defer until it has fetched that shard.
 */
export async function writeMovingShards({ balsa }: Checkout, out: string): Promise<void> {
  const { KvServer, realPlatform, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(movingServers.c1)];
  for (const stage of stages) {
    const node = (id: keyof typeof movingServers, network = realPlatform.network) => ({
      ...soleNode(id, movingServers[id]),
      ...stageOptions(stage, { ...realPlatform, network }),
      dataDir: `${out}/moving/${id}`,
    });
    await using _controller = await KvServer.start({ ...node("c1"), clusterName: "shard-controller" });
    await using first = await ShardServer.start({ ...node("a1"), group: 1, controllers });
    await using second = await ShardServer.start({
      ...node("b1", withoutGroup1(realPlatform.network)),
      group: 2,
      controllers,
    });
    await using control = new ShardController(controllers, { shardCount: 8 });
    await using clerk = new ShardClerk(controllers, { idempotency: { retentionMs: 86_400_000 } });
    if (stage === "snapshot") {
      await control.join({ 1: [address(movingServers.a1)], 2: [address(movingServers.b1)] });
      await incrementOnce(clerk);
    }
    const owners = (await control.query())?.shards ?? [];
    const owned = [...owners.keys()].filter((shard) => owners[shard] === 1);
    // Each stage moves shards that the other leaves alone.
    const [returning = 0, leaving = 0] = stage === "snapshot" ? owned : owned.slice(-2);
    for (const [shard, group] of [[returning, 2], [leaving, 2], [returning, 1]] as const) {
      await control.move(shard, group);
    }
    const newest = (await control.query())?.number;
    await until("both groups to apply the moves", async () => {
      return (await control.statuses()).filter(({ latest }) => latest?.number === newest).length === 2;
    });
    if (stage === "log") continue;
    for (const server of [first, second]) await coverBySnapshot(server, () => incrementOnce(clerk));
  }
}

/**
 * Writes the store of {@link writeMovingShards} to `recovered_move/`. In each stage, group 2 is then recovered and
 * registers its new cluster, so that the copies that it awaits count as replacements.
 */
export async function writeRecoveredMove({ balsa, raft }: Checkout, out: string): Promise<void> {
  const { KvServer, realPlatform, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(movingServers.c1)];
  await writeMovingShards({ balsa, raft }, `${out}/recovered_move`);
  for (const stage of stages) {
    const node = (id: keyof typeof movingServers) => ({
      ...soleNode(id, movingServers[id]),
      ...stageOptions(stage, { ...realPlatform, network: withoutGroup1(realPlatform.network) }),
      dataDir: `${out}/recovered_move/moving/${id}`,
    });
    await recoverDataDirectory(node("b1").dataDir);
    await using _controller = await KvServer.start({ ...node("c1"), clusterName: "shard-controller" });
    await using _first = await ShardServer.start({ ...node("a1"), group: 1, controllers });
    await using second = await ShardServer.start({ ...node("b1"), group: 2, controllers });
    await using control = new ShardController(controllers);
    await using clerk = new ShardClerk(controllers);
    await until(
      "the registration",
      async () => (await control.query())?.known[2]?.clusterId === second.status().clusterId,
    );
    // The group serves only after it has applied its registration.
    await incrementOnce(clerk);
    if (stage === "snapshot") await coverBySnapshot(second, () => incrementOnce(clerk));
  }
}
