/**
 * Describes the default quota of a store in a worker with a small heap, and the young generation of Node 24.
 *
 * @module
 */
import { isMainThread, Worker } from "node:worker_threads";
import { describeQuota } from "../../../kv/server/quota.ts";

const resourceLimits = { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 192 };

if (isMainThread) new Worker(new URL(import.meta.url), { resourceLimits });
else console.log(describeQuota({}));
