/**
 * Fills a `replicate()` app on real processes until it refuses, and checks that it can still be operated.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { connect, MembersClient, realPlatform, StateError } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";
import type { app } from "./node.ts";

const mebibyte = 2 ** 20;
const timeoutMs = 300_000;
/** Slow growth takes this long to write as much as the heap holds, so the leader renews its copy many times. */
const slowFillMs = 120_000;

/** One trial. */
export interface Plan {
  readonly heapMiB: number;
  readonly nodes: number;
  readonly isSlow: boolean;
  /** Whether a ReplicatedMap grows, or the plain state. */
  readonly part: "map" | "plain";
  readonly valueBytes: number;
  /** How many calls are made one at a time on the full state. */
  readonly smallCalls?: number;
  /** The `mod.ts` that the nodes import. */
  readonly moduleUrl: string;
}

/** What a node prints regularly. */
interface Report {
  readonly term: number;
  readonly lastApplied: number;
  readonly residentBytes: number;
}

/** The processes of a trial. The last address is for a new member. */
class Nodes implements AsyncDisposable {
  readonly addresses: readonly string[];
  /** Rejects when a node ends by itself. */
  readonly crash = Promise.withResolvers<never>();
  readonly #plan: Plan;
  readonly #folder = Deno.makeTempDirSync({ prefix: "balsa-full-" });
  readonly #running = new Map<number, Subprocess>();

  constructor(plan: Plan) {
    this.#plan = plan;
    this.addresses = freePorts(plan.nodes + 1).map((port) => `127.0.0.1:${port}`);
  }

  start(at: number): void {
    const { nodes, heapMiB, moduleUrl } = this.#plan;
    const join = this.addresses.slice(0, nodes);
    const peers = Object.fromEntries(join.map((address, at) => [`n${at}`, address]));
    const own = { id: `n${at}`, listen: this.addresses[at], dataDir: `${this.#folder}/${at}` };
    const options = JSON.stringify({ ...own, ...at < nodes ? { peers } : { join } });
    const flags = ["-qA", "--no-config", `--v8-flags=--max-old-space-size=${heapMiB}`];
    const node = new Subprocess([
      Deno.execPath(),
      "run",
      ...flags,
      import.meta.resolve("./node.ts"),
      moduleUrl,
      options,
    ]);
    this.#running.set(at, node);
    void node.process.status.then(() => {
      if (this.#running.get(at) !== node) return;
      const reason = /out of memory/i.exec(node.printed)?.[0] ?? node.printed.slice(-2000);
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

/** Runs a trial, and returns a summary. If a node crashes, the error says in which step, and at what size. */
export async function runTrial(plan: Plan): Promise<string> {
  const { part, valueBytes: bytes } = plan;
  await using nodes = new Nodes(plan);
  await using client = connect<typeof app>(nodes.addresses.slice(0, -1), { timeoutMs });
  const members = [...Array(plan.nodes).keys()];
  const count = Math.ceil(100_000 / (bytes + 100));
  const write = (from: number): Promise<void> => client.call[part]({ from, count, bytes });
  let stored = 0;
  let next = 0;
  const size = (): string => `${stored} values (${(stored * bytes / mebibyte).toFixed(1)} MiB)`;
  const step = (name: string, work: () => Promise<unknown>): Promise<unknown> =>
    Promise.race([work(), nodes.crash.promise]).catch((cause) => {
      throw new Error(`${name} failed at ${size()}: ${cause.message}`, { cause });
    });
  const grow = async (): Promise<void> => {
    const pauseMs = slowFillMs * count * bytes / (plan.heapMiB * mebibyte);
    for (;;) {
      next += count;
      const refusal = await write(next - count).catch((error: unknown) => error);
      if (refusal !== undefined) {
        return assert(refusal instanceof StateError && refusal.code === "stateFull", `${refusal}`);
      }
      stored += count;
      if (plan.isSlow) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  };

  for (const at of members) nodes.start(at);
  await step("The start", () => client.call.size().then(() => nodes.converge()));
  const firstTerm = Math.max(...nodes.latest("term"));
  await step("Growth", () => Promise.all(Array.from({ length: plan.isSlow ? 1 : 8 }, grow)));
  const elections = Math.max(...nodes.latest("term")) - firstTerm;
  const residentMiB = Math.round(Math.max(...nodes.latest("residentBytes")) / mebibyte);
  await step("Small calls", async () => {
    // Each is a log entry and a change of its own, so they fill the node's caches of both.
    for (let call = 0; call < (plan.smallCalls ?? 0); call++) await client.call.visit();
  });
  await step("Overwriting", async () => {
    // The absent member must later catch up while it holds a full state.
    if (plan.nodes > 1) await nodes.kill(0);
    // A snapshot ascends, so descending writes make it keep the most. The last batches may have gaps.
    for (let from = stored - 9 * count; from >= 0; from -= count) await write(from);
  });
  await step("The restart", async () => {
    for (const at of members) await nodes.kill(at);
    for (const at of members) nodes.start(at);
    assertEquals(await client.call.size(), stored);
    await nodes.converge();
  });
  await step("The join", async () => {
    nodes.start(plan.nodes);
    await until("the new node", () => !nodes.latest("residentBytes").includes(0), { timeoutMs });
    const operator = new MembersClient(nodes.addresses.slice(0, -1), { ...realPlatform, timeoutMs });
    await operator.add(`n${plan.nodes}`, nodes.addresses.at(-1) ?? "");
    await nodes.converge();
  });
  await step("Deleting", () => client.call.remove(2 * count).then(() => write(next)));
  return `refused at ${size()}, with ${residentMiB} MiB resident, after ${elections} elections`;
}
