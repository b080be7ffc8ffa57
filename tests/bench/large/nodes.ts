/**
 * The processes of `main.ts`, and what they use. Linux only.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import type { KvStatus } from "../../../mod.ts";
import { existsSync } from "node:fs";
import { savingName } from "../../../raft/storage/file_names.ts";
import { nodeEnvironment, nodeFlags } from "../../../shell/process/node_settings.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

/** The limit of each call and each wait. */
export const timeoutMs = 600_000;

const script = fileURLToPath(new URL("node.ts", import.meta.url));
/** The unit of the CPU times in `/proc`. */
const ticksPerSecond = 100;

/** The most that any node has used since the previous measurement, in bytes. */
export interface Peaks {
  readonly residentBytes: number;
  readonly diskBytes: number;
}

/** At least one node runs. */
type Statuses = [KvStatus, ...KvStatus[]];

/** A cluster whose nodes share a quota. */
export class Nodes implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly #quotaBytes: number;
  readonly #flags: readonly string[];
  readonly #sampler = setInterval(() => this.#sample(), 250);
  #residentBytes = 0;
  #diskBytes = 0;

  /** `runtime` is the path of Node, or undefined for Deno. */
  constructor(count: number, quotaBytes: number, runtime: string | undefined) {
    const options = runtime === undefined ? { env: nodeEnvironment() } : { env: {}, program: () => runtime };
    this.cluster = new ProcessCluster({ count, clientTimeoutMs: timeoutMs, ...options });
    this.#quotaBytes = quotaBytes;
    const heapFlag = `--max-old-space-size=${Math.max(4096, Math.ceil(quotaBytes / 2 ** 20))}`;
    this.#flags = runtime === undefined ? ["run", "-qA", "--no-config", ...nodeFlags()] : [heapFlag];
  }

  get running(): string[] {
    return this.cluster.ids.filter((id) => this.cluster.isStarted(id));
  }

  /** Starts nodes, as members or by joining, and waits until they have started. */
  async start(ids: readonly string[], join?: readonly string[]): Promise<void> {
    const { cluster } = this;
    for (const id of ids) {
      const own = { id, listen: cluster.peers[id], dataDir: cluster.dataDir(id), quotaBytes: this.#quotaBytes };
      const options = { ...own, ...join === undefined ? { peers: cluster.peers } : { join } };
      cluster.spawn(id, { args: [...this.#flags, script, JSON.stringify(options)] });
    }
    await this.until("the nodes to start", () => ids.every((id) => /^started$/m.test(cluster.log(id))));
  }

  /** Ends nodes, and prints their warnings. */
  async end(how: "kill" | "stop", ids: readonly string[] = this.running): Promise<void> {
    this.#sample();
    for (const id of ids) {
      const warnings = this.cluster.log(id).split("\n").filter((line) => !/^(started)?$| info /.test(line));
      for (const line of warnings.slice(0, 5)) console.error(`  ${id}: ${line}`);
    }
    await this.cluster[how](...ids);
  }

  /** Waits for a condition. Throws if a node has died. */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    await until(what, () => {
      for (const id of this.running) {
        if (this.#proc(id, "status") === "") throw new Error(`${id} has died: ${this.cluster.log(id)}`);
      }
      return condition();
    }, { timeoutMs, intervalMs: 100 });
  }

  /** Waits until the status of each running node is right, and returns them all. */
  async statuses(isRight: (status: KvStatus) => boolean = () => true): Promise<Statuses> {
    let found: (KvStatus | null)[] = [];
    await this.until("the nodes' status", async () => {
      found = await Promise.all(this.running.map((id) => this.cluster.status(id)));
      return found.every((status) => status !== null && isRight(status));
    });
    return found as Statuses;
  }

  /** Makes each node save a snapshot, and waits for them all. */
  async snapshot(): Promise<void> {
    const index = Math.min(...(await this.statuses()).map(({ lastApplied }) => lastApplied));
    for (const id of this.running) Deno.kill(this.cluster.pid(id), "SIGUSR2");
    await this.statuses(({ snapshotIndex }) => snapshotIndex >= index);
  }

  /** Whether any node is writing or checking a snapshot. */
  get isSaving(): boolean {
    return this.running.some((id) => existsSync(`${this.cluster.dataDir(id)}/${savingName}`));
  }

  /** The most CPU time that a node has used since it started, in seconds. */
  get cpuSeconds(): number {
    return Math.max(...this.running.map((id) => {
      const [userTicks, systemTicks] = this.#proc(id, "stat").split(") ")[1]?.split(" ").slice(11) ?? [];
      return (Number(userTicks) + Number(systemTicks)) / ticksPerSecond;
    }));
  }

  /** Returns the peaks, and starts them anew. */
  takePeaks(): Peaks {
    this.#sample();
    const peaks = { residentBytes: this.#residentBytes, diskBytes: this.#diskBytes };
    this.#residentBytes = 0;
    this.#diskBytes = 0;
    // This resets `VmHWM`.
    for (const id of this.running) Deno.writeTextFileSync(`/proc/${this.cluster.pid(id)}/clear_refs`, "5");
    return peaks;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#sampler);
    await this.cluster[Symbol.asyncDispose]();
  }

  #sample(): void {
    for (const id of this.running) {
      const kibibytes = Number(/VmHWM:\s+(\d+)/.exec(this.#proc(id, "status"))?.[1] ?? 0);
      this.#residentBytes = Math.max(this.#residentBytes, 1024 * kibibytes);
      this.#diskBytes = Math.max(this.#diskBytes, bytesIn(this.cluster.dataDir(id)));
    }
  }

  #proc(id: string, file: string): string {
    return unlessMissing(() => Deno.readTextFileSync(`/proc/${this.cluster.pid(id)}/${file}`), "");
  }
}

function bytesIn(directory: string): number {
  const names = unlessMissing(() => Array.from(Deno.readDirSync(directory), ({ name }) => name), []);
  return names.reduce((sum, name) => sum + unlessMissing(() => Deno.statSync(`${directory}/${name}`).size, 0), 0);
}

function unlessMissing<Result>(read: () => Result, otherwise: Result): Result {
  try {
    return read();
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return otherwise;
    throw error;
  }
}
