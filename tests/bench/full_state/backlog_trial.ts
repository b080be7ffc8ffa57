/**
 * Fills a node to its default quota. A second one joins while the state is overwritten. Then both are killed with the
 * longest log that a member can have, and restart: one is elected, and the other learns its commit index from that one.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Clerk, connect, MembersClient, realPlatform } from "../../../mod.ts";
import { snapshotPolicyOf } from "../../../raft/node/snapshots/snapshot_threshold.ts";
import { followerBoundBytes } from "../../../raft/rsm/machine/log_pace.ts";
import { until } from "../../support/until.ts";
import type { app } from "./node.ts";
import { type Cluster, Nodes, timeoutMs } from "./nodes.ts";

const mebibyte = 2 ** 20;
/** A store keeps values of this size on the heap. */
const valueBytes = 20_000;
const batchValues = 5;
const writers = 4;

/** One trial. */
export interface BacklogPlan extends Omit<Cluster, "nodes"> {
  readonly kind: "replicate" | "store";
}

/** A client of either kind. */
interface Client extends AsyncDisposable {
  /** Writes the values of one batch. */
  write(batch: number): Promise<unknown>;
  count(): Promise<number>;
}

function clientOf({ kind }: BacklogPlan, addresses: readonly string[]): Client {
  if (kind === "replicate") {
    const client = connect<typeof app>(addresses, { timeoutMs });
    return {
      write: (batch) => client.call.map({ from: batch * batchValues, count: batchValues, bytes: valueBytes }),
      count: () => client.call.size(),
      [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
    };
  }
  const clerk = new Clerk(addresses, { timeoutMs });
  const put = (key: number) => clerk.put(String(key).padStart(9, "0"), String(Date.now()).padEnd(valueBytes, "x"));
  return {
    write: (batch) => Promise.all(Array.from({ length: batchValues }, (_, at) => put(batch * batchValues + at))),
    count: () => clerk.count({ prefix: "" }),
    [Symbol.asyncDispose]: () => clerk[Symbol.asyncDispose](),
  };
}

/** Returns the number of whole batches that fit. */
async function fill(client: Client): Promise<number> {
  for (let batches = 0;; batches++) {
    try {
      await client.write(batches);
    } catch (error) {
      if (error instanceof Error && "code" in error && /^(state|store)Full$/.test(`${error.code}`)) return batches;
      throw error;
    }
  }
}

/** Overwrites the batches again and again. A snapshot ascends, so descending writes make it keep the most. */
async function overwrite(client: Client, batches: number, isDone: () => boolean): Promise<void> {
  let calls = 0;
  await Promise.all(Array.from({ length: writers }, async () => {
    while (!isDone()) await client.write(batches - 1 - calls++ % batches);
  }));
}

/** Runs a trial, and returns a summary. If a node crashes, the error says in which step. */
export async function runBacklogTrial(plan: BacklogPlan): Promise<string> {
  await using nodes = new Nodes({ ...plan, nodes: 1 }, plan.kind === "store" ? "./store_node.ts" : "./node.ts");
  await using client = clientOf(plan, nodes.addresses);
  const step = <Result>(name: string, work: () => Promise<Result>): Promise<Result> =>
    Promise.race([work(), nodes.crash.promise]).catch((cause) => {
      const progress = `applied up to ${nodes.latest("lastApplied")}, in term ${nodes.latest("term")}`;
      throw new Error(`${name} failed, ${progress}: ${cause.message}`, { cause });
    });
  const restart = async (overrides: { readonly maxRaftState?: number }): Promise<void> => {
    for (const at of [0, 1]) await nodes.kill(at);
    for (const at of [0, 1]) nodes.start(at, overrides);
  };
  /** Waits until each node has saved a snapshot of everything that has been applied so far. */
  const snapshots = async (): Promise<void> => {
    const index = Math.max(...nodes.latest("lastApplied"));
    await until("snapshots", () => Math.min(...nodes.latest("snapshotIndex")) >= index, { timeoutMs });
  };

  nodes.start(0);
  const batches = await step("Growth", () => fill(client));
  const count = await step("Counting", () => client.count());

  await step("The join", async () => {
    let hasJoined = false;
    const join = async (): Promise<void> => {
      nodes.start(1);
      await until("the new node", () => !nodes.latest("residentBytes").includes(0), { timeoutMs });
      const operator = new MembersClient(nodes.addresses.slice(0, 1), { ...realPlatform, timeoutMs });
      await operator.add("n1", nodes.addresses[1] ?? "");
      await snapshots();
    };
    await Promise.all([overwrite(client, batches, () => hasJoined), join().finally(() => hasJoined = true)]);
  });

  // Only a very slow snapshot lets a log grow so long. It is quicker to write it without snapshots.
  const longestBytes = followerBoundBytes(snapshotPolicyOf(undefined), Math.max(...nodes.latest("snapshotBytes")));
  await step("Writing the log", async () => {
    await restart({ maxRaftState: -1 });
    await overwrite(client, batches, () => Math.min(...nodes.latest("logBytes")) >= longestBytes);
  });
  await step("The restart", async () => {
    await restart({});
    assertEquals(await client.count(), count);
    await nodes.converge();
    await until("snapshots", () => Math.max(...nodes.latest("logBytes")) < longestBytes / 8, { timeoutMs });
  });
  const mebibytes = (bytes: number): string => `${Math.round(bytes / mebibyte)} MiB`;
  return `joined with ${mebibytes(count * valueBytes)} of values, and restarted with ${mebibytes(longestBytes)} of log`;
}
