/**
 * The stores in the archives whose quota counts memory. What {@link writeMemoryQuotas} stores must never change,
 * because `write.ts` ran it.
 *
 * The log of each store ends with a write that was refused only because the quota counts memory. A release that loses
 * the switch accepts this write when it replays the log.
 *
 * @module
 */
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions, stages } from "./stages.ts";

const quotaBytes = 2 ** 20;
/** The UTF-8 bytes of the key "kept" and its value. */
const keptBytes = 1_006;
/** The bytes of both keys and values fit into the quota, but not the memory that each key takes besides. */
const refusedValue = "a".repeat(quotaBytes - keptBytes - "refused".length);

/**
 * Writes a store and a sharded store to `quota/snapshot`; they count memory from the start. The archives up to 0.15.0
 * also have `quota/log`, whose stores began with cluster version 6, so that their logs contain `countMemory`.
 */
export async function writeMemoryQuotas({ balsa }: Checkout, out: string): Promise<void> {
  const { Clerk, ClerkError, KvServer, realPlatform, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(17)];
  for (const stage of stages) {
    // A tiny heap gives the smallest quota, 1 MiB.
    const options = stageOptions(stage, { ...realPlatform, heapLimitBytes: 1 });
    const node = (id: string, n: number) => (
      { ...soleNode(id, n), ...options, dataDir: `${out}/quota/snapshot/${id}` }
    );
    await using store = await KvServer.start(node("n1", 16));
    await using _controller = await KvServer.start({ ...node("c1", 17), clusterName: "shard-controller" });
    await using group = await ShardServer.start({ ...node("a1", 18), group: 1, controllers });
    await using control = new ShardController(controllers, { shardCount: 4 });
    if (stage === "snapshot") await control.join({ 1: [address(18)] });
    await using plain = new Clerk([address(16)]);
    await using sharded = new ShardClerk(controllers);
    for (const [server, clerk] of [[store, plain], [group, sharded]] as const) {
      const write = () => clerk.put("kept", "漢".padEnd(1_000, "a"));
      await write();
      if (stage === "snapshot") {
        await coverBySnapshot(server, write);
        continue;
      }
      await until("the quota to count memory", () => server.status().storeBytes > keptBytes);
      const failure = await clerk.put("refused", refusedValue).catch((error: unknown) => error);
      if (!(failure instanceof ClerkError && failure.code === "storeFull")) {
        throw new Error("Cannot store a refused write: the put did not fail with storeFull", { cause: failure });
      }
    }
  }
}
