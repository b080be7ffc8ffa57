/**
 * Clusters under load, and their CPU and memory usage.
 *
 * @module
 */
import { existsSync } from "node:fs";
import process from "node:process";
import type { Clerk, TlsOptions } from "../../mod.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { measure, measureAtOnce, type Measurement, type Operation } from "./measure.ts";
import type { ProbeStatistics } from "./probe.ts";
import { untilLevel } from "./warm_up.ts";

/** The value that most puts write. */
export const value = "v".repeat(100);

/** A cluster of processes that has elected a leader, and a Clerk connected to that cluster. */
export class LoadedCluster implements AsyncDisposable {
  readonly nodes: ProcessCluster;
  readonly clerk: Clerk;

  private constructor(nodes: ProcessCluster, clerk: Clerk) {
    this.nodes = nodes;
    this.clerk = clerk;
  }

  /** Starts `count` nodes, with TLS if `tls` is given. */
  static async start(count = 3, tls?: TlsOptions): Promise<LoadedCluster> {
    const nodes = ProcessCluster.start({ count, tls });
    const clerk = nodes.client();
    await clerk.put("warm", value);
    return new LoadedCluster(nodes, clerk);
  }

  /** Returns an operation that puts to `keys` keys in round-robin order. */
  puts(keys: number, text = value): Operation {
    let serial = 0;
    return (done) => void this.clerk.put(`key${serial++ % keys}`, text).then(done, fail);
  }

  /** Returns an operation that reads `keys` keys in round-robin order. */
  gets(keys: number): Operation {
    let serial = 0;
    return (done) => void this.clerk.get(`key${serial++ % keys}`).then(done, fail);
  }

  /** Process ids of the nodes. */
  get pids(): readonly number[] {
    return this.nodes.ids.map((id) => this.nodes.pid(id));
  }

  /**
   * Returns the user and system time that the nodes and this process have used, in milliseconds. Returns NaN on systems
   * other than Linux.
   */
  cpuMs(): number {
    return cpuMsOf([...this.pids, Deno.pid]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.clerk.close();
    await this.nodes[Symbol.asyncDispose]();
  }
}

/** Clients with one connection each. */
export class Clerks implements AsyncDisposable {
  readonly #cluster: LoadedCluster;
  readonly #clerks: Clerk[] = [];

  constructor(cluster: LoadedCluster) {
    this.#cluster = cluster;
  }

  /**
   * Returns an operation that puts to `keys` keys from `count` clients. Keys and clients are both used in round-robin
   * order. Clients from earlier calls are reused.
   */
  async puts(count: number, keys: number): Promise<Operation> {
    const clerks = this.#clerks;
    while (clerks.length < count) {
      const more = Array.from({ length: Math.min(50, count - clerks.length) }, () => this.#cluster.nodes.client());
      await Promise.all(more.map((clerk) => clerk.put("warm", value)));
      clerks.push(...more);
    }
    let serial = 0;
    return (done) => {
      const clerk = clerks[serial++ % count];
      void clerk?.put(`key${serial % keys}`, value).then(done, fail);
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clerks.map((clerk) => clerk.close()));
  }
}

/** The rejection handler for benchmark operations, which must not fail. */
export function fail(error: unknown): never {
  throw error;
}

/** Runs `operation` `count` times with `concurrency` calls in flight. Resolves to the elapsed milliseconds. */
export function runCount(concurrency: number, count: number, operation: Operation): Promise<number> {
  const { promise, resolve } = Promise.withResolvers<number>();
  const startMs = performance.now();
  let started = 0;
  let completed = 0;
  const next = (): void => {
    if (started >= count) return;
    started++;
    operation(() => {
      if (++completed === count) resolve(performance.now() - startMs);
      else next();
    });
  };
  for (let call = 0; call < concurrency; call++) next();
  return promise;
}

/** Runs a load until its rate is level, but at most ten times as long as the measurement of `seconds` that follows. */
export async function warmUp(inFlight: number, seconds: number, operation: Operation): Promise<void> {
  await untilLevel([operation], 40, () => measureAtOnce(inFlight, seconds / 4, operation));
}

/** The result of {@link measureCost}. */
export interface Cost extends Measurement {
  /** CPU time per call in microseconds. This is NaN on systems other than Linux. */
  readonly cpuMicroseconds: number;
  /** The same for this process, which makes the calls. */
  readonly clientCpuMicroseconds: number;
}

/** Measures an operation, including the CPU time that the processes `pids` spend on it. */
export async function measureCost(
  pids: readonly number[],
  concurrency: number,
  seconds: number,
  operation: Operation,
): Promise<Cost> {
  const [beforeMs, clientBefore] = [cpuMsOf(pids), process.cpuUsage()];
  let calls = 0;
  const measurement = await measure(concurrency, seconds, (done) => {
    calls++;
    operation(done);
  });
  const { user, system } = process.cpuUsage(clientBefore);
  return {
    ...measurement,
    cpuMicroseconds: 1000 * (cpuMsOf(pids) - beforeMs) / calls,
    clientCpuMicroseconds: (user + system) / calls,
  };
}

/**
 * Returns the user and system time that the processes have used, in milliseconds. Returns NaN on systems other than
 * Linux.
 */
export function cpuMsOf(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + cpuMsOfOne(pid), 0);
}

function cpuMsOfOne(pid: number): number {
  try {
    // The process name in parentheses may contain any character. The 12th to 15th fields after the name are the user and
    // system time of the process and of its ended children, such as Valkey's rewrites. They count ticks of 10 ms.
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ").at(-1)?.split(" ") ?? [];
    return 10 * (Number(fields[11]) + Number(fields[12]) + Number(fields[13]) + Number(fields[14]));
  } catch {
    return NaN;
  }
}

/** Returns the resident memory of a process in bytes. Returns NaN on systems other than Linux. */
export function residentBytes(pid: number): number {
  try {
    const line = /VmRSS:\s+(\d+) kB/.exec(Deno.readTextFileSync(`/proc/${pid}/status`));
    return 1024 * Number(line?.[1] ?? NaN);
  } catch {
    return NaN;
  }
}

/** Probes a server from a separate thread, so that pauses of the load generator do not count. */
export async function probe(address: string, seconds: number): Promise<ProbeStatistics> {
  const worker = new Worker(new URL("probe.ts", import.meta.url), { type: "module" });
  const { promise, resolve, reject } = Promise.withResolvers<ProbeStatistics>();
  worker.addEventListener("message", ({ data }) => resolve(data));
  worker.addEventListener("error", ({ message }) => reject(new Error(message)));
  worker.postMessage({ address, seconds });
  try {
    return await promise;
  } finally {
    worker.terminate();
  }
}

/** Returns the highest resident memory of a process so far, or NaN except on Linux. */
export function peakMebibytesOf(pid: number): number {
  const path = `/proc/${pid}/status`;
  return existsSync(path) ? Number(/VmHWM:\s+(\d+)/.exec(Deno.readTextFileSync(path))?.[1]) / 1024 : NaN;
}
