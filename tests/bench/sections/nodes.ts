/**
 * Measures a node's memory, and its restart and catch-up times.
 *
 * @module
 */
import { KvServer } from "../../../kv/mod.ts";
import type { NodeSettings } from "../../../shell/process/node_settings.ts";
import { fail, LoadedCluster, residentBytes, runCount, value } from "../load.ts";
import type { Operation } from "../measure.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { until } from "../../support/until.ts";

async function aFollower({ nodes }: LoadedCluster): Promise<string> {
  const leader = await nodes.leader();
  return nodes.ids.find((id) => id !== leader) ?? leader;
}

/** Waits until node `id` has applied `index`. Resolves to the milliseconds since `sinceMs`. */
async function untilApplied({ nodes, clerk }: LoadedCluster, id: string, index: number, sinceMs: number) {
  await until(`node ${id} at index ${index}`, async () => {
    const status = await clerk.status(nodes.peers[id] ?? "", { timeoutMs: 500 }).catch(() => null);
    return status !== null && status.lastApplied >= index;
  });
  return performance.now() - sinceMs;
}

async function appliedAt({ nodes, clerk }: LoadedCluster, id: string): Promise<number> {
  return (await clerk.status(nodes.peers[id] ?? "")).lastApplied;
}

/** The number of commands in flight while a log is filled, and the number of keys that the commands cycle through. */
const fillWindow = 2000;
const fillKeys = 1000;

/** Fills the log of a stopped node, with one put per entry. */
async function fillLog(settings: NodeSettings, entries: number): Promise<void> {
  const { isInsecure: insecure, log: _log, shards: _shards, api: _api, ...options } = settings;
  await using server = await KvServer.start({ ...options, insecure });
  await until("a leader", () => server.status().role === "leader");
  let serial = 0;
  const operation: Operation = (done) => {
    const place = serial++;
    const version = Math.floor(place / fillKeys);
    const operation = { kind: "putIfVersion", key: `key${place % fillKeys}`, value, version } as const;
    server.service.propose(operation, done);
  };
  await runCount(fillWindow, entries, operation);
}

/** Measures the memory usage of an empty node, and the start-up time of a node with a long log. */
export async function start({ entries }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start(1);
  const { nodes } = cluster;
  const id = await nodes.leader();
  const emptyBytes = residentBytes(nodes.pid(id));
  await nodes.stop(id);
  await fillLog(nodes.settings(id), entries);
  const sinceMs = performance.now();
  nodes.start(id);
  const tookMs = await untilApplied(cluster, id, entries, sinceMs);
  const { snapshotIndex, lastApplied, logBytes } = await cluster.clerk.status(nodes.peers[id] ?? "");
  return {
    tables: [{
      title: "Memory usage and start-up time of a node",
      note: "from process start until the node has replayed its log",
      columns: ["metric", "value"],
      rows: [
        ["resident, without keys, MB", emptyBytes / 1e6],
        ["total log entries", lastApplied],
        ["of which after the snapshot", lastApplied - snapshotIndex],
        ["bytes of log after the snapshot", logBytes],
        ["start, ms", tookMs],
      ],
    }],
    charts: [],
  };
}

/** Measures how fast a follower catches up after downtime. */
export async function catchUp({ missedMebibytes }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const { nodes } = cluster;
  const id = await aFollower(cluster);
  await nodes.kill(id);
  const startMs = await (async () => {
    const sinceMs = performance.now();
    nodes.start(id);
    return await untilApplied(cluster, id, 1, sinceMs);
  })();
  await nodes.kill(id);
  const bytes = 16 * 1024;
  const count = Math.ceil(missedMebibytes * 1024 * 1024 / bytes);
  let serial = 0;
  const text = "v".repeat(bytes);
  await runCount(64, count, (done) => void cluster.clerk.put(`key${serial++}`, text).then(done, fail));
  const index = await appliedAt(cluster, await nodes.leader());
  const sinceMs = performance.now();
  nodes.start(id);
  const tookMs = await untilApplied(cluster, id, index, sinceMs) - startMs;
  return {
    tables: [{
      title: "Follower catch-up",
      note: "values of 16 KiB are written while the follower is down; the time of a plain restart is subtracted",
      columns: ["MB missed", "start ms", "catching up ms", "MB/s"],
      rows: [[count * bytes / 1e6, startMs, tookMs, count * bytes / 1e3 / Math.max(1, tookMs)]],
    }],
    charts: [],
  };
}
