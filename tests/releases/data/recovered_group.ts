/**
 * The sharded store in the archives whose ids come from recoveries of its group. What {@link writeRecoveredGroup}
 * writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions, stages } from "./stages.ts";

/**
 * In each stage, the group's only server is adopted, which is a recovery, and then issues the fencing token of a lock
 * with the stage's name. The tokens are in `facts.json`.
 */
export async function writeRecoveredGroup({ balsa, raft }: Checkout, out: string): Promise<void> {
  const { KvServer, realPlatform, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(1)];
  const node = (id: string, n: number) => ({ ...soleNode(id, n), dataDir: `${out}/recovered_group/${id}` });
  const group = { ...node("a1", 2), group: 1, controllers };
  await using _controller = await KvServer.start({ ...node("c1", 1), clusterName: "shard-controller", onEvent() {} });
  {
    await using _server = await ShardServer.start({ ...group, onEvent() {} });
    await using control = new ShardController(controllers, { shardCount: 2 });
    await control.join({ 1: [group.listen] });
    await control.settled();
  }
  const tokens: Record<string, number | undefined> = {};
  for (const stage of stages) {
    await raft.adoptDataDirectory(group.dataDir);
    await using server = await ShardServer.start({ ...group, ...stageOptions(stage, realPlatform) });
    await using clerk = new ShardClerk(controllers);
    await clerk.acquireLock(stage, 3_600_000);
    tokens[stage] = (await clerk.lockState(stage)).token;
    if (stage === "snapshot") await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(1_000)));
  }
  await Deno.writeTextFile(`${out}/recovered_group/facts.json`, JSON.stringify(tokens));
}
