/**
 * Runs the trials of a full state: `main.ts [PATTERN] [CHECKOUT]`. A trial's name is `PART/HEAP_MIB/NODES/PACE/VALUE_BYTES`
 * (`trial.ts`), or `backlog/KIND/HEAP_MIB` (`backlog_trial.ts`). A checkout without a quota shows at what size it crashes.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { runBacklogTrial } from "./backlog_trial.ts";
import { type Plan, runTrial } from "./trial.ts";

const [pattern = "", checkout = "."] = Deno.args;
const moduleUrl = pathToFileURL(`${checkout}/mod.ts`).href;

const plans: Omit<Plan, "moduleUrl">[] = [
  { part: "plain", heapMiB: 96, nodes: 1, isSlow: false, valueBytes: 20_000 },
  { part: "map", heapMiB: 96, nodes: 1, isSlow: false, valueBytes: 20 },
  { part: "map", heapMiB: 96, nodes: 1, isSlow: false, valueBytes: 500, smallCalls: 100_000 },
];
for (const heapMiB of [96, 512]) {
  for (const nodes of [1, 3]) {
    for (const isSlow of [false, true]) plans.push({ part: "map", heapMiB, nodes, isSlow, valueBytes: 1_000 });
  }
}

const trials = new Map<string, () => Promise<string>>();
for (const plan of plans) {
  const name = [plan.part, plan.heapMiB, plan.nodes, plan.isSlow ? "slow" : "fast", plan.valueBytes].join("/");
  trials.set(name, () => runTrial({ ...plan, moduleUrl }));
}
for (const heapMiB of [128, 256, 512]) {
  for (const kind of ["replicate", "store"] as const) {
    trials.set(`backlog/${kind}/${heapMiB}`, () => runBacklogTrial({ kind, heapMiB, moduleUrl }));
  }
}

for (const [name, run] of trials) {
  if (!new RegExp(pattern).test(name)) continue;
  try {
    console.log(`${name}: ${await run()}`);
  } catch (error) {
    console.log(`${name}: ${error}`);
    Deno.exitCode = 1;
  }
}
Deno.exit();
