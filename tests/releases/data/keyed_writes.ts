/**
 * The store's idempotency keys in the archives. What {@link keyedWrites} sends must never change, because `write.ts`
 * ran it. A later release that repeats these requests must derive the same fingerprints, and get the stored results.
 *
 * @module
 */
import type { Clerk } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

/** Makes each kind of write that cluster version 8 added, with an idempotency key. Returns the results as JSON. */
export async function keyedWrites(clerk: Clerk, stage: Stage): Promise<string> {
  const [key, ttlMs] = [`${stage}/n`, 86_400_000];
  const keyed = (name: string) => ({ idempotencyKey: `${stage} ${name} é` });
  return JSON.stringify([
    await clerk.increment(key, 5, { ttlMs, ...keyed("increment") }),
    await clerk.update(key, (value) => `${value}0`, keyed("update")),
    await clerk.expire(key, null, keyed("persist")),
    await clerk.putIfVersion(key, "", 0, keyed("failure")),
    await clerk.txn({
      then: [
        { kind: "put", key: `${key}/b`, bytes: "ff" },
        { kind: "expire", key, ttlMs },
        { kind: "get", key },
        { kind: "range", prefix: key },
      ],
    }, keyed("txn")),
    await clerk.deletePrefix(`${key}/`, keyed("deletePrefix")),
    await clerk.get(key),
  ]);
}

/** Writes a store that has, for each stage, the results of {@link keyedWrites} and an expired idempotency key. */
export async function writeKeyedWrites({ balsa }: Checkout, out: string): Promise<void> {
  const facts: Partial<Record<Stage, string>> = {};
  for (const stage of stages) {
    const options = { ...soleNode("n1", 1), ...stageOptions(stage, balsa.realPlatform), dataDir: `${out}/keyed/n1` };
    await using server = await balsa.KvServer.start(options);
    await using clerk = new balsa.Clerk([address(1)], { idempotency: { retentionMs: 86_400_000 } });
    facts[stage] = await keyedWrites(clerk, stage);
    const { storeBytes } = server.status();
    await using brief = new balsa.Clerk([address(1)], { idempotency: { retentionMs: 1 } });
    await brief.delete("missing", { idempotencyKey: stage });
    await until("the idempotency key to expire", () => server.status().storeBytes === storeBytes);
    if (stage === "snapshot") await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(500)));
  }
  await Deno.writeTextFile(`${out}/keyed/facts.json`, JSON.stringify(facts));
}
