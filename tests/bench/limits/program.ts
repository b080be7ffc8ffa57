/**
 * A node for the trials of `replicate()`. Its argument is the node's options as JSON. It exits when its standard input
 * closes.
 *
 * @module
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { replicate, type ReplicatedContext } from "../../../mod.ts";

const state = () => ({ ticks: 0, document: "", records: new Map<number, string>() });
type State = ReturnType<typeof state>;

/** Jobs that are due at the same time. */
interface Jobs {
  readonly name: "tick" | "fail" | "wait";
  readonly count: number;
  readonly dueMs: number;
  readonly argument: string;
}

const runningEffects = { now: 0, peak: 0 };

const commands = {
  tick: (state: State): number => ++state.ticks,
  fail(): void {
    throw new Error("this timer always fails");
  },
  answer: (_: State, bytes: number): string => "r".repeat(bytes),
  setDocument(state: State, document: string): void {
    state.document = document;
  },
  setRecord({ records }: State, { id, record }: { id: number; record: string }): void {
    records.set(id, record);
  },
  schedule(_: State, { name, count, dueMs, argument }: Jobs, context: ReplicatedContext): void {
    for (let job = 0; job < count; job++) context.after(dueMs - context.clusterTimeMs, name, argument);
  },
  /** Commands and effects both run on the leader. */
  peakEffects: (): number => runningEffects.peak,
};

async function wait(): Promise<void> {
  runningEffects.now++;
  runningEffects.peak = Math.max(runningEffects.peak, runningEffects.now);
  await sleep(100);
  runningEffects.now--;
}

process.stdin.on("end", () => process.exit()).resume();
const { id, listen, peers, dataDir } = JSON.parse(Deno.args[0] ?? "");
const app = await replicate({ id, listen, peers, dataDir, state, commands, effects: { wait } });
export type App = typeof app;
