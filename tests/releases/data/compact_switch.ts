/**
 * The store and the sharded store in the archives that have a snapshot of cluster version 11, and the switch to version
 * 12 in the log after it. What {@link writeCompactSwitch} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { rejects } from "node:assert";
import type { Platform } from "../../../raft/mod.ts";
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions } from "./stages.ts";

type Collections = typeof import("../../../kv/collections/mod.ts");

const quotaBytes = 2 ** 20;
/** Fits into the quota as UTF-8, but not at the two bytes for each character that version 11 charges. */
export const wideValue = "漢".padEnd(600_000, "a");
export const declared = { unique: { email: ["email"] } } as const;

/** The runs of the nodes, in order. */
const runs = [
  { stage: "snapshot", version: 11 },
  { stage: "log", version: 11 },
  { stage: "log", version: 12 },
] as const;

/** Writes a record with each version. Each also logs a put of {@link wideValue}, which only version 12 accepts. */
export async function writeCompactSwitch(
  { balsa }: Pick<Checkout, "balsa">,
  { collection }: Collections,
  out: string,
  platform: Platform = balsa.realPlatform,
): Promise<void> {
  const { Clerk, KvServer, ShardClerk, ShardController, ShardServer } = balsa;
  const controllers = [address(2)];
  const client = { network: platform.network };
  for (const { stage, version } of runs) {
    const options = { ...stageOptions(stage, { ...platform, version }), quotaBytes, upgradeAfterMs: 0 };
    const node = (id: string, n: number) => ({ ...soleNode(id, n), ...options, dataDir: `${out}/switch/${id}` });
    await using store = await KvServer.start(node("n1", 1));
    await using _controller = await KvServer.start({ ...node("c1", 2), clusterName: "shard-controller" });
    await using group = await ShardServer.start({ ...node("a1", 3), group: 1, controllers });
    await using control = new ShardController(controllers, { ...client, shardCount: 2, hashTags: true });
    if (stage === "snapshot") await control.join({ 1: [address(3)] });
    await using plain = new Clerk([address(1)], client);
    await using sharded = new ShardClerk(controllers, client);
    for (const [server, clerk] of [[store, plain], [group, sharded]] as const) {
      await until(`version ${version}`, () => server.status().clusterVersion === version);
      const insert = () => collection(clerk, "{a}/users", declared).insert({ id: `${version}`, email: `${version}@é` });
      const putWide = () => clerk.put(`wide/${version}`, wideValue);
      if (stage === "snapshot") {
        await insert();
        await until("the quota", () => server.status().quotaBytes === quotaBytes);
        await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(1_000)));
      } else if (version === 11) {
        await rejects(putWide, { code: "storeFull" });
      } else {
        await insert();
        await putWide();
      }
    }
  }
}
