/**
 * The `balsa` command.
 *
 * @example
 * ```sh
 * deno run -A shell/main.ts start
 * ```
 *
 * @module
 */
import { runTaskThread } from "../mapreduce/mod.ts";
import { runCoordinatorProcess } from "./mapreduce/coordinator_process.ts";
import { runWorkerProcess } from "./mapreduce/worker_process.ts";
import { runNodeProcess } from "./node_process.ts";
import { standardOutput } from "./common/output.ts";
import { exitOnSignalAsInit } from "./process/signals.ts";
import { runProgram } from "./program.ts";
import type { ScriptName } from "./scripts.ts";

/**
 * The entry points of child processes and threads. When Balsa is bundled into a single file, every child process and
 * thread runs that file. The URL fragment then selects the entry point, as in `balsa.js#node_process`. See
 * `scripts.ts`.
 */
const parts: Readonly<Record<ScriptName, () => Promise<never> | void>> = {
  node_process: runNodeProcess,
  coordinator_process: runCoordinatorProcess,
  worker_process: runWorkerProcess,
  task_thread: runTaskThread,
};

if (import.meta.main) {
  exitOnSignalAsInit();
  const part = Object.entries(parts).find(([name]) => new URL(import.meta.url).hash === `#${name}`);
  if (part !== undefined) await part[1]();
  else Deno.exit(await runProgram(Deno.args, standardOutput()));
}
