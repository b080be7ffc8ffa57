/**
 * Prints the default quota of a state in bytes: `default_quota_probe.ts SURROUNDINGS_AS_JSON`.
 *
 * @module
 */
import process from "node:process";
import { isMainThread, type ResourceLimits, Worker } from "node:worker_threads";
import { StateLimits } from "../../../raft/replicate/quota.ts";

/** Where the probe runs, or pretends to. */
export interface Surroundings {
  readonly containerMiB?: number;
  readonly worker?: ResourceLimits;
  /** Pretends to be Node with this NODE_OPTIONS. */
  readonly nodeOptions?: string;
}

const { containerMiB, worker, nodeOptions }: Surroundings = isMainThread ? JSON.parse(Deno.args[0] ?? "") : {};

if (containerMiB !== undefined) process.constrainedMemory = () => containerMiB * 2 ** 20;
if (nodeOptions !== undefined) {
  Object.defineProperty(navigator, "userAgent", { value: "Node.js/24" });
  process.env["NODE_OPTIONS"] = nodeOptions;
}

if (worker === undefined) console.log(String(new StateLimits({}).quotaBytes));
else new Worker(new URL(import.meta.url), { resourceLimits: worker });
