/**
 * The locks with queues in the archives, and the steps of the clock that they have outlived. What
 * {@link writeLockQueues} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { coreOf } from "../../../kv/client/core.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { Clerk, ShardClerk } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

/** The lease of the holders and waiters. */
export const leaseMs = 3_600_000;
/** A step is longer than a lease, so a release that ignores it finds no holder and no waiter. */
const stepMs = 2 * leaseMs;

/** A lock that has the name of its stage. */
export interface QueuedLock {
  /** The holder's fencing token. */
  readonly token: number;
  /** The tickets of the waiters, in the order of the queue. */
  readonly tickets: readonly number[];
  /** The ticket of a waiter that has left the queue. */
  readonly left: number;
}

/** The content of `locks/facts.json`. */
export type LockFacts = Record<`${"store" | "shards"} ${Stage}`, QueuedLock>;

/** Executes an operation, and returns its outcome. A `Lock` would hide the ticket, and leave the queue at the end. */
export function execute(clerk: Clerk | ShardClerk, operation: Operation): Promise<unknown> {
  return coreOf(clerk).execute(operation, {}, (outcome) => outcome);
}

/** Uses each operation of a queue, and stores the key `name` under the lock `name`. */
async function writeQueue(clerk: Clerk | ShardClerk, name: string): Promise<QueuedLock> {
  const enqueue = async (forMs: number) => Number(await execute(clerk, { kind: "enqueueLock", name, leaseMs: forMs }));
  // The first holder expires, so that the leader proposes `grantLock`.
  const expiring = await enqueue(1_000);
  await enqueue(leaseMs);
  const [first, left, second] = [await enqueue(leaseMs), await enqueue(leaseMs), await enqueue(leaseMs)];
  await until("the grant", async () => (await clerk.lockState(name)).token > expiring);
  const { token } = await clerk.lockState(name);
  await execute(clerk, { kind: "renewLockWaiter", name, ticket: first });
  await execute(clerk, { kind: "dequeueLock", name, ticket: left });
  for (const [value, compared] of [["fenced", token], ["stale", expiring]] as const) {
    await clerk.transaction({ compare: [{ lock: name, token: compared }], then: [{ kind: "put", key: name, value }] });
  }
  return { token, tickets: [first, second], left };
}

/** Writes a store and a sharded store. In each stage, they get a lock with a queue, and then the clock steps. */
export async function writeLockQueues({ balsa }: Checkout, out: string): Promise<void> {
  const { Clerk, KvServer, realPlatform, ShardClerk, ShardController, ShardServer } = balsa;
  // The last step arrives at the real time, which the rest of the archive has.
  let behindMs = stages.length * stepMs;
  const platform = { ...realPlatform, clock: { ...realPlatform.clock, wallMs: () => Date.now() - behindMs } };
  const controllers = [address(14)];
  const facts: Partial<LockFacts> = {};
  for (const stage of stages) {
    const node = (id: string, n: number) => (
      { ...soleNode(id, n), ...stageOptions(stage, platform), dataDir: `${out}/locks/${id}` }
    );
    await using store = await KvServer.start(node("n1", 13));
    await using _controller = await KvServer.start({ ...node("c1", 14), clusterName: "shard-controller" });
    await using group = await ShardServer.start({ ...node("a1", 15), group: 1, controllers });
    await using control = new ShardController(controllers, { shardCount: 4 });
    if (stage === "snapshot") await control.join({ 1: [address(15)] });
    await using plain = new Clerk([address(13)]);
    await using sharded = new ShardClerk(controllers);
    facts[`store ${stage}`] = await writeQueue(plain, stage);
    facts[`shards ${stage}`] = await writeQueue(sharded, stage);
    behindMs -= stepMs;
    for (const [server, clerk] of [[store, plain], [group, sharded]] as const) {
      const write = () => clerk.put("padding", "x".repeat(1_000));
      await write();
      if (stage === "snapshot") await coverBySnapshot(server, write);
    }
  }
  await Deno.writeTextFile(`${out}/locks/facts.json`, JSON.stringify(facts));
}
