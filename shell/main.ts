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
import { standardOutput } from "./common/output.ts";
import { exitOnSignalAsInit } from "./process/signals.ts";
import { runProgram } from "./program.ts";
import type { ScriptName } from "./scripts.ts";

/**
 * The entry points of child processes and threads. When Balsa is bundled into a single file, every child process and
 * thread runs that file. The URL fragment then selects the entry point, as in `balsa.js#node_process`. See
 * `scripts.ts`.
 */
const parts: Readonly<Record<ScriptName, () => Promise<void>>> = {
  node_process: async () => (await import("./node_process.ts")).runNodeProcess(),
  coordinator_process: async () => (await import("./mapreduce/coordinator_process.ts")).runCoordinatorProcess(),
  worker_process: async () => (await import("./mapreduce/worker_process.ts")).runWorkerProcess(),
  // Within one file, `import()` does not yield to the event loop, so the thread cannot miss its first message.
  task_thread: async () => (await import("../mapreduce/mod.ts")).runTaskThread(),
};

if (import.meta.main) {
  exitOnSignalAsInit();
  const part = Object.entries(parts).find(([name]) => new URL(import.meta.url).hash === `#${name}`);
  if (part !== undefined) await part[1]();
  else Deno.exit(await runProgram(Deno.args, standardOutput()));
}
