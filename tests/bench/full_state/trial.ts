/**
 * Fills a `replicate()` app on real processes until it refuses, and checks that it can still be operated.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { connect, MembersClient, realPlatform, StateError } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import type { app } from "./node.ts";
import { type Cluster, Nodes, timeoutMs } from "./nodes.ts";

const mebibyte = 2 ** 20;
/** Slow growth takes this long to write as much as the heap holds, so the leader renews its copy many times. */
const slowFillMs = 120_000;

/** One trial. */
export interface Plan extends Cluster {
  readonly isSlow: boolean;
  /** Whether a ReplicatedMap grows, or the plain state. */
  readonly part: "map" | "plain";
  readonly valueBytes: number;
  /** How many calls are made one at a time on the full state. */
  readonly smallCalls?: number;
}

/** Runs a trial, and returns a summary. If a node crashes, the error says in which step, and at what size. */
export async function runTrial(plan: Plan): Promise<string> {
  const { part, valueBytes: bytes } = plan;
  await using nodes = new Nodes(plan, "./node.ts");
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
