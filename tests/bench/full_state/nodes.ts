/**
 * The real processes of a trial, each with a limited heap.
 *
 * @module
 */
import { freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";
import type { Report } from "./report.ts";

/** The limit of each wait. */
export const timeoutMs = 300_000;

/** The initial members of a trial. */
export interface Cluster {
  readonly heapMiB: number;
  readonly nodes: number;
  /** The `mod.ts` that the nodes import. */
  readonly moduleUrl: string;
}

/** The processes of a trial. The last address is for a new member. */
export class Nodes implements AsyncDisposable {
  readonly addresses: readonly string[];
  /** Rejects when a node ends by itself. */
  readonly crash = Promise.withResolvers<never>();
  readonly #plan: Cluster;
  readonly #script: string;
  readonly #folder = Deno.makeTempDirSync({ prefix: "balsa-full-" });
  readonly #running = new Map<number, Subprocess>();

  constructor(plan: Cluster, script: string) {
    this.#script = script;
    this.#plan = plan;
    this.addresses = freePorts(plan.nodes + 1).map((port) => `127.0.0.1:${port}`);
  }

  start(at: number, overrides: { readonly maxRaftState?: number } = {}): void {
    const { nodes, heapMiB, moduleUrl } = this.#plan;
    const join = this.addresses.slice(0, nodes);
    const peers = Object.fromEntries(join.map((address, at) => [`n${at}`, address]));
    const own = { id: `n${at}`, listen: this.addresses[at], dataDir: `${this.#folder}/${at}` };
    const options = JSON.stringify({ ...own, ...overrides, ...at < nodes ? { peers } : { join } });
    const flags = ["-qA", "--no-config", `--v8-flags=--max-old-space-size=${heapMiB}`];
    const node = new Subprocess([
      Deno.execPath(),
      "run",
      ...flags,
      import.meta.resolve(this.#script),
      moduleUrl,
      options,
    ]);
    this.#running.set(at, node);
    void node.process.status.then(() => {
      if (this.#running.get(at) !== node) return;
      const reason = /^.*out of memory.*$/im.exec(node.printed)?.[0] ?? node.printed.slice(-2000);
      this.crash.reject(new Error(`n${at} has crashed: ${reason}`));
    });
  }

  async kill(at: number): Promise<void> {
    const node = this.#running.get(at);
    this.#running.delete(at);
    await node?.[Symbol.asyncDispose]();
  }

  /** Returns a number from the latest report of each node. */
  latest(name: keyof Report): number[] {
    return [...this.#running.values()].map(({ output }) => JSON.parse(output.split("\n").at(-2) ?? "{}")[name] ?? 0);
  }

  /** Waits until every node has applied what any has now. */
  async converge(): Promise<void> {
    await until("reports", () => !this.latest("term").includes(0), { timeoutMs });
    const index = Math.max(...this.latest("lastApplied"));
    await until("all nodes to catch up", () => Math.min(...this.latest("lastApplied")) >= index, { timeoutMs });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const at of [...this.#running.keys()]) await this.kill(at);
    await Deno.remove(this.#folder, { recursive: true });
  }
}
