/**
 * The cells of the matrix, and how one is measured.
 *
 * A `Clerk` runs each pair of a workload and a condition with a timeout of 1 s and with the default. A `ShardClerk`
 * runs it with one of the two, and so does either the HTTP handler or `connect()`. Bulk transfers use only the default
 * timeout. Jobs use only `connect()`, leases only the two Clerks, and locks and TTLs all but `connect()`. Two more
 * workloads `update` one key through the two Clerks, steadily and in a burst of 1,000, under conditions that leave them
 * enough capacity.
 *
 * @module
 */
import { type ClientName, clients } from "./clients.ts";
import { Cluster, type Library } from "./cluster.ts";
import { conditions } from "./conditions.ts";
import { type Call, disturbanceMs, Load } from "./load.ts";
import { keys, workloads } from "./workloads.ts";

export interface Cell {
  readonly workload: string;
  readonly condition: string;
  readonly client: ClientName;
  readonly timeout: "1s" | "default";
}

export function nameOf({ workload, condition, client, timeout }: Cell): string {
  return [workload, condition, client, timeout].join("/");
}

/**
 * Every workload meets each of its conditions. To save time, only its first client (a Clerk, except for jobs) does so
 * with both timeouts. A ShardClerk alternates between them. HTTP and `connect()` also take turns with each other.
 */
function cellsOf(workload: string, condition: string, turn: number): Cell[] {
  const { isBulk, clients: names = Object.keys(clients) as ClientName[] } = workloads[workload]!;
  const timeouts = isBulk ? ["default"] as const : ["1s", "default"] as const;
  const [first, second, ...others] = names;
  const pick = <T>(choices: readonly T[], n: number) => choices[n % choices.length]!;
  const chosen = timeouts.map((timeout) => ({ client: first!, timeout }));
  if (second) chosen.push({ client: second, timeout: pick(timeouts, turn) });
  if (others.length > 0) chosen.push({ client: pick(others, turn), timeout: pick(timeouts, Math.floor(turn / 2)) });
  return chosen.map((choice) => ({ workload, condition, ...choice }));
}

export const cells: readonly Cell[] = Object.keys(workloads).flatMap((workload, row) =>
  Object.keys(conditions).flatMap((condition, column) => cellsOf(workload, condition, row + column))
).filter(({ workload, condition }) => workloads[workload]!.conditions?.includes(condition) ?? true)
  .filter(({ workload, condition }) => conditions[condition]!.workloads?.includes(workload) ?? true);

/**
 * Less is better for all metrics.
 *
 * - `failed`: the number of failed calls.
 * - `reordered`: the number of writes that overtook their predecessor, unless the client had to reconnect.
 * - `bytes`: what all machines sent, for each completed call.
 * - `p99 KIND`: the latency of a kind of call, in milliseconds. A failed call counts as at least its timeout.
 */
export type Metrics = Readonly<Record<string, number>>;

/** The result of one seed. */
export interface Measurement {
  readonly whole: Metrics;
  /** The calls before the disturbance, and those from ten seconds after it. */
  readonly before: Metrics;
  readonly after: Metrics;
  /** The distinct failures, as `KIND: CODE`. */
  readonly failures: readonly string[];
}

/** Durations in milliseconds: of a run without a disturbance, of the load after a recovery, and of the recovery. */
const undisturbedMs = 9_000;
const afterMs = 2_000;
const recoveryMs = 10_000;

function metricsOf(calls: readonly Call[], timeoutMs: number): Metrics {
  const metrics: Record<string, number> = { failed: calls.filter(({ failure }) => failure !== null).length };
  for (const [kind, group] of Map.groupBy(calls, ({ kind }) => kind)) {
    const latencies = group.map(({ latencyMs, failure }) => Math.max(latencyMs, failure === null ? 0 : timeoutMs));
    metrics[`p99 ${kind}`] = Math.round(latencies.sort((a, b) => a - b)[Math.ceil(0.99 * group.length) - 1]!);
  }
  return metrics;
}

/** Starts the nodes, and clients that have their connections and sessions. */
async function warmUp(cluster: Cluster, cell: Cell): Promise<Load> {
  const { count = 1, prepare } = workloads[cell.workload]!;
  const open = (options = {}) => clients[cell.client].open(cluster, { ...cluster.clientPorts(), ...options });
  await cluster.start();
  await conditions[cell.condition]!.onStarted?.(cluster);
  const loader = open();
  await Promise.all(keys.map((key) => loader.put(key, "")));
  const opened = Array.from({ length: count }, () => open(cell.timeout === "1s" ? { timeoutMs: 1_000 } : {}));
  await Promise.all(opened.flatMap((client) => keys.map((key) => client.put(key, ""))));
  await prepare?.(opened[0]!);
  // Start on a whole second, so that periodic timers have the same phase whatever the start took.
  await cluster.simulation.sleep(1_000 - cluster.simulation.nowMs % 1_000);
  return new Load(cluster, opened);
}

/** Runs a cell with one seed. */
export async function measure(library: Library, cell: Cell, seed: number, shift: number): Promise<Measurement> {
  const { run, narrow = 50_000 } = workloads[cell.workload]!;
  const { setUp, begin, disturb, reconnects } = conditions[cell.condition]!;
  using cluster = new Cluster(library, clients[cell.client].service, seed, shift);
  const { simulation } = cluster;
  return await simulation.run(async () => {
    setUp?.(cluster);
    const load = await warmUp(cluster, cell);
    const initialBytes = simulation.network.counters.bytes;
    begin?.(cluster, narrow);
    const activities = Promise.all(run(load));
    await load.sleep(disturbanceMs - 1);
    await disturb?.(cluster);
    const recoveredMs = disturb ? 100 * Math.ceil(load.nowMs / 100) + recoveryMs : Infinity;
    load.endMs = disturb ? recoveredMs + afterMs : undisturbedMs;
    await activities;

    const { calls, reordered } = load;
    const timeoutMs = cell.timeout === "1s" ? 1_000 : 10_000;
    const failed = calls.filter(({ failure }) => failure !== null);
    const bytes = (simulation.network.counters.bytes - initialBytes) / Math.max(1, calls.length - failed.length);
    return {
      whole: { ...metricsOf(calls, timeoutMs), bytes: Math.round(bytes), ...!reconnects && { reordered } },
      before: metricsOf(calls.filter(({ startMs, latencyMs }) => startMs + latencyMs < disturbanceMs), timeoutMs),
      after: metricsOf(calls.filter(({ startMs }) => startMs >= recoveredMs), timeoutMs),
      failures: [...new Set(failed.map(({ kind, failure }) => `${kind}: ${failure}`))],
    };
  }, { timeoutMs: 120_000 });
}
