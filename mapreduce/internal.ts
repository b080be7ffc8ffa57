/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { CompressionError, compressionOf, decompressed } from "./input/compression.ts";
export { splitInputs } from "./input/splits.ts";
export { submitTasks } from "./coordinator/coordinator_client.ts";
export { examineInput, groupInputs, type InputFile } from "./input/inputs.ts";
export { defaultBufferBytes, defaultLeaseMs, maxReduces, maxTextBytes, minLeaseMs } from "./limits.ts";
export { loadJob } from "./job.ts";
export { runTaskThread } from "./worker/task_thread.ts";
