/**
 * The process of one MapReduce worker. It loads jobs and executes their tasks. A job's code runs with the Deno
 * permissions of this process.
 *
 * ```text
 * worker_process.ts work SETTINGS     executes tasks; SETTINGS as JSON
 * worker_process.ts check MODULE      checks whether the module is a job, and prints whether it maps lines or files
 * ```
 *
 * @module
 */
import { runWorker, StuckError } from "../../mapreduce/mod.ts";
import { loadJob } from "../../mapreduce/internal.ts";
import { describeFailure, exitOk } from "../common/failure.ts";
import { exitStuck, type MapUnit, type WorkerSettings } from "./settings.ts";
import { untilInputEnds } from "../process/run_server.ts";
import { scriptAt } from "../scripts.ts";

/**
 * Executes tasks until no tasks are left or the worker is asked to stop. When the worker is stopped, it does not wait
 * for the job's code, which may run for a long time. The output of the unfinished task is discarded, and another worker
 * repeats the task.
 */
async function work(settings: WorkerSettings): Promise<void> {
  const { worker } = settings;
  const log = (text: string): void => console.error(`${new Date().toISOString()} ${worker}: ${text}`);
  log(`requesting tasks from ${settings.servers.join(", ")}`);
  const working = runWorker({ ...settings, threadScript: scriptAt("task_thread"), onEvent: log });
  await Promise.race([working, untilStopped()]);
}

/** Resolves when the worker is asked to stop, or when its parent exits. */
async function untilStopped(): Promise<void> {
  const stopped = Promise.withResolvers<void>();
  Deno.addSignalListener("SIGTERM", stopped.resolve);
  // The terminal sends these signals to the whole process group. Ignore them here, because the parent handles them and
  // stops its workers itself.
  for (const signal of ["SIGINT", "SIGHUP"] as const) Deno.addSignalListener(signal, () => {});
  await Promise.race([stopped.promise, untilInputEnds()]);
}

async function mapUnitOf(module: string): Promise<MapUnit> {
  const { mapLine, independentLines } = await loadJob(module);
  if (mapLine === null) return "files";
  return independentLines ? "independent lines" : "lines";
}

/** Executes the command in this process's arguments, and exits. */
export async function runWorkerProcess(): Promise<never> {
  const [what, argument = ""] = Deno.args;
  try {
    if (what === "check") console.log(await mapUnitOf(argument));
    else await work(JSON.parse(argument) as WorkerSettings);
    Deno.exit(exitOk);
  } catch (error) {
    const failure = describeFailure(error);
    console.error(failure.message);
    Deno.exit(error instanceof StuckError ? exitStuck : failure.exitCode);
  }
}

if (import.meta.main) await runWorkerProcess();
