/**
 * Takes three node processes with a small heap through the life of a full store: filling it, catching up by snapshot,
 * and restarting. Used by a test and by a benchmark.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk, ClerkError, KvServer, type KvStatus, ShardClerk, ShardController } from "../../mod.ts";
import { nodeCommandLine } from "../../shell/process/node_settings.ts";
import { type DataKind, type FillingWrite, leaseCount } from "./data_kinds.ts";
import { freePorts } from "./free_ports.ts";
import { ProcessCluster } from "./process_cluster.ts";
import { until } from "./until.ts";

/** Settings of {@link runQuotaCycle}. */
export interface QuotaCycleOptions {
  readonly kind: DataKind;
  /** `--max-old-space-size` of each node. */
  readonly heapMebibytes: number;
  /** See `NodeSettings`. */
  readonly maxRaftState?: number;
  /** Whether the nodes form one group of a sharded store. */
  readonly isSharded?: boolean;
  /** Timeout of each call and each wait, in milliseconds. */
  readonly timeoutMs: number;
  /** Called at the end of each phase, with the ids of the processes that the phase is about. */
  readonly onPhase?: (phase: Phase, pids: readonly number[], status: KvStatus) => void;
}

/**
 * The phases, in order: the store has reached its quota; values have been overwritten while snapshots were written; a
 * stopped follower has caught up; all nodes have restarted.
 */
export type Phase = "full" | "overwritten" | "caughtUp" | "restarted";

/** Values that are written first, and overwritten once the store is full. */
const padding = { keys: 8, value: "p".repeat(200_000) };

/** Runs the cycle. Throws if a write fails for any reason other than the quota, or if a node dies. */
export async function runQuotaCycle(options: QuotaCycleOptions): Promise<void> {
  const { kind, heapMebibytes, maxRaftState, isSharded = false, timeoutMs, onPhase = () => {} } = options;
  const controllers = freePorts(1).map((port) => `127.0.0.1:${port}`);
  // Of two flags with one name, V8 takes the last.
  const heapFlags = `--initial-heap-size=${Math.min(192, heapMebibytes)},--max-old-space-size=${heapMebibytes}`;
  await using nodes = ProcessCluster.start({
    commandLine: (settings) =>
      nodeCommandLine({ ...settings, maxRaftState, ...(isSharded ? { shards: { group: 1, controllers } } : {}) })
        .map((flag) => flag.startsWith("--v8-flags=") ? `${flag},${heapFlags}` : flag),
  });
  await using _controller = isSharded ? await startController(controllers, nodes, timeoutMs) : null;
  await using clerk = isSharded
    ? new ShardClerk(controllers, { timeoutMs })
    : new Clerk(nodes.addresses, { timeoutMs });
  const waiting = { timeoutMs, details: () => nodes.ids.map((id) => `${id}: ${nodes.log(id)}`).join("\n") };
  const statusOf = async (id: string, isRight: (status: KvStatus) => boolean = () => true): Promise<KvStatus> => {
    let status = null as KvStatus | null;
    await until(
      `the status of ${id}`,
      async () => (status = await nodes.status(id)) !== null && isRight(status),
      waiting,
    );
    assert(status !== null);
    return status;
  };
  const overwrite = (): Promise<unknown> =>
    Promise.all(Array.from({ length: padding.keys }, (_, at) => clerk.put(`padding/${at}`, padding.value)));
  /** Waits until the nodes have the same keys as `expected`, and reports the phase. */
  const endPhase = async (phase: Phase, ids: readonly string[], expected: KvStatus): Promise<void> => {
    for (const id of ids) {
      await statusOf(
        id,
        ({ hash, storeBytes, lastApplied }) =>
          lastApplied >= expected.lastApplied && hash === expected.hash && storeBytes === expected.storeBytes,
      );
    }
    onPhase(phase, ids.map((id) => nodes.pid(id)), expected);
  };
  /** Returns the status of a node that has applied all acknowledged writes. */
  const newest = async (ids: readonly string[]): Promise<KvStatus> =>
    (await Promise.all(ids.map((id) => statusOf(id)))).reduce((a, b) => a.lastApplied > b.lastApplied ? a : b);

  await overwrite();
  await statusOf(await nodes.leader(timeoutMs), ({ quotaBytes }) => quotaBytes < heapMebibytes * 2 ** 20);
  await fill(clerk, kind);
  const full = await newest(nodes.ids);
  assert(full.storeBytes > 0.98 * full.quotaBytes && full.storeBytes <= full.quotaBytes, JSON.stringify(full));
  await endPhase("full", nodes.ids, full);

  const leader = await nodes.leader(timeoutMs);
  const [follower = "", ...rest] = [...nodes.ids.filter((id) => id !== leader), leader];
  await nodes.stop(follower);
  // After three more snapshots, no node has the entries that the follower needs next.
  for (const id of rest) {
    const snapshots = new Set<number>();
    await until(`snapshots of ${id}`, async () => {
      await overwrite();
      const { snapshotIndex } = await statusOf(id);
      if (snapshotIndex > full.lastApplied) snapshots.add(snapshotIndex);
      return snapshots.size >= (id === rest[0] ? 3 : 1);
    }, waiting);
  }
  const overwritten = await newest(rest);
  await endPhase("overwritten", rest, overwritten);

  nodes.start(follower);
  await endPhase("caughtUp", [follower], overwritten);

  await nodes.kill(...nodes.ids);
  for (const id of nodes.ids) nodes.start(id);
  await endPhase("restarted", nodes.ids, overwritten);
  assertEquals(await outcomeOf(clerk.put("more", padding.value.repeat(5))), "storeFull");
  assertEquals(await clerk.deletePrefix("padding/"), padding.keys);
  await clerk.put("more", padding.value.repeat(5));
}

/** Starts a controller, and joins the nodes as its only group. */
async function startController(
  [listen = ""]: readonly string[],
  nodes: ProcessCluster,
  timeoutMs: number,
): Promise<AsyncDisposable> {
  await using stack = new AsyncDisposableStack();
  const options = { id: "c", listen, peers: { c: listen }, dataDir: nodes.dataDir("c"), onEvent: () => {} };
  stack.use(await KvServer.start({ ...options, clusterName: "shard-controller" }));
  await using controller = new ShardController([listen], { shardCount: 4, timeoutMs });
  await until("the group to join", async () => {
    return (await controller.join({ 1: nodes.addresses })).kind === "changed";
  }, { timeoutMs });
  return stack.move();
}

/** Writes until the store is full. */
async function fill(clerk: Clerk | ShardClerk, kind: DataKind): Promise<void> {
  const sample = kind(0, []);
  const leases = sample.kind !== "putWithLease" || !(clerk instanceof Clerk)
    ? []
    : await Promise.all(Array.from({ length: leaseCount }, () => clerk.grantLease(3_600_000)));
  const inFlight = "value" in sample && sample.key.length + sample.value.length > 2_000 ? 64 : 2_000;
  for (let serial = 0;; serial += inFlight) {
    const writes = Array.from({ length: inFlight }, (_, at) => outcomeOf(send(clerk, kind(serial + at, leases))));
    const failures = new Set(await Promise.all(writes)).difference(new Set(["done"]));
    if (failures.size > 0) return assertEquals([...failures], ["storeFull"]);
  }
}

function send(clerk: Clerk | ShardClerk, write: FillingWrite): Promise<void> {
  switch (write.kind) {
    case "put":
    case "append":
      return clerk[write.kind](write.key, write.value);
    case "putWithLease":
      return clerk.put(write.key, write.value, { lease: write.lease });
    case "putWithTtl":
      return clerk.put(write.key, write.value, { ttlMs: write.ttlMs });
    case "idempotent":
      return clerk.increment("n", 1, { idempotencyKey: write.id }).then(() => {});
    case "connectWrite":
      assert(clerk instanceof Clerk, "a sharded store has no Deno KV table");
      return clerk.putOpenKvEntries(write.mutations.map(({ key, value, expireAtMs: expiresAtMs }) => (
        { key, data: value?.data ?? new Uint8Array(), encoding: "bytes", expiresAtMs }
      )));
  }
}

function outcomeOf(call: Promise<void>): Promise<string> {
  return call.then(
    () => "done",
    (error) => error instanceof ClerkError && error.code === "storeFull" ? error.code : String(error),
  );
}
