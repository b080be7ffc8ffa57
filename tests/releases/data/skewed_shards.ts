/**
 * The sharded store in the archives that has what storage format 7 added: kept indexes, version floors, and shards with
 * their own time. What {@link writeSkewedShards} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import type { Platform } from "../../../raft/mod.ts";
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions, stages } from "./stages.ts";

type Collections = typeof import("../../../kv/collections/mod.ts");

/** For each stage, the hash tag of the shard that has its position. */
export const tags = { snapshot: "{a}", log: "{b}" } as const;
export const declared = { unique: { email: ["email"] } } as const;
export const ttlMs = 86_400_000;

/** Returns the platform of group 2, whose clock is 8 hours behind. */
export function behind(platform: Platform): Platform {
  const { clock } = platform;
  return { ...platform, clock: { ...clock, wallMs: () => clock.wallMs() - 8 * 3_600_000 } };
}

/**
 * In each stage, group 1 is adopted, which is a recovery. One of its shards then gets a collection and a key with a TTL,
 * and moves to group 2.
 */
export async function writeSkewedShards(
  { balsa, raft }: Checkout,
  { collection }: Collections,
  out: string,
  platform: Platform = balsa.realPlatform,
): Promise<void> {
  const { KvServer, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(1)];
  const client = { network: platform.network };
  const node = (id: string, n: number) => ({ ...soleNode(id, n), dataDir: `${out}/skewed/${id}`, onEvent() {} });
  const first = { ...node("a1", 2), group: 1, controllers, platform };
  const second = { ...node("b1", 3), group: 2, controllers, platform: behind(platform) };
  await using _controller = await KvServer.start({ ...node("c1", 1), clusterName: "shard-controller", platform });
  await using control = new ShardController(controllers, { ...client, shardCount: 2, hashTags: true });
  {
    await using _first = await ShardServer.start(first);
    await using _second = await ShardServer.start(second);
    await control.join({ 1: [first.listen], 2: [second.listen] });
    for (const shard of [0, 1]) await control.move(shard, 1);
    await control.settled();
  }
  for (const [shard, stage] of stages.entries()) {
    await raft.adoptDataDirectory(first.dataDir);
    await using _first = await ShardServer.start(first);
    await using server = await ShardServer.start({ ...second, ...stageOptions(stage, second.platform) });
    await using clerk = new ShardClerk(controllers, client);
    await collection(clerk, `${tags[stage]}/users`, declared).insert({ id: stage, email: "ada@x" });
    await clerk.put(`${tags[stage]}/ttl`, stage, { ttlMs });
    await control.move(shard, 2);
    await control.settled();
    if (stage === "snapshot") await coverBySnapshot(server, () => clerk.put(`${tags[stage]}/pad`, "x".repeat(1_000)));
  }
}
