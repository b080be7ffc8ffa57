/**
 * The slowest and longest link at once, with TLS. Nothing is refused past this limit.
 *
 * @module
 */
import { assert } from "@std/assert";
import { clerkOf, type Target } from "../target.ts";
import { stores, times, type Trial } from "../trial.ts";

const link = { delayMs: 300, bytesPerSecond: 1e6 / 8 };
const common = { row: "Between any two nodes", layers: stores, ownCluster: { link } };

async function putValues(target: Target, count: number, bytes: number): Promise<string> {
  const clerk = clerkOf(target);
  const startMs = performance.now();
  await times(count, 1, (at) => clerk.put(`link/${at}`, "v".repeat(bytes), { timeoutMs: 60_000 }));
  const seconds = (performance.now() - startMs) / 1000 / count;
  assert(seconds > bytes / link.bytesPerSecond, "the nodes have bypassed the link");
  return `${count} puts of ${(bytes / 1000).toLocaleString("en")} kB take ${seconds.toFixed(1)} s each`;
}

export const linkTrials: readonly Trial[] = [
  { ...common, name: "link/medium-values", run: (target) => putValues(target, 3, 100_000) },
  { ...common, name: "link/large-values", mayStarveOthers: true, run: (target) => putValues(target, 2, 1_000_000) },
];
