/**
 * The code that runs in a {@link JobThread}: loads the job and executes its tasks.
 *
 * The job's console output is written immediately, with each line prefixed by its task and attempt.
 *
 * @module
 */
import { Progress, StoppedError, TaskContext } from "../context.ts";
import { errorText, MissingRunError } from "../errors.ts";
import { placeName, readInputs, runPath } from "../input/inputs.ts";
import { type Job, loadJob } from "../job.ts";
import type { ThreadMessage, ThreadReport, ThreadStart } from "./job_thread.ts";
import { maxMessageCharacters } from "../limits.ts";
import { runMapTask } from "../tasks/map_task.ts";
import { type AttemptId, type TaskGrant, taskName } from "../protocol/protocol.ts";
import { runReduceTask } from "../tasks/reduce_task.ts";
import { Console } from "node:console";
import { Writable } from "node:stream";
import { truncate } from "../../raft/common/encoding/truncate.ts";

/** Executes tasks of one job, one at a time. */
class TaskThread {
  readonly #start: ThreadStart;
  readonly #progress: Progress;
  #job: Job | null = null;

  constructor(start: ThreadStart) {
    this.#start = start;
    this.#progress = new Progress(start.memory);
    start.port.onmessage = ({ data }: MessageEvent<ThreadMessage>) => {
      // This handler runs even if the task waits forever, as long as the task does not block the event loop.
      if (data === "stop") this.report({ kind: "stopped" });
      else void this.#execute(data).then((report) => this.report(report));
    };
  }

  report(report: ThreadReport): void {
    this.#start.port.postMessage(report);
  }

  async #execute(grant: TaskGrant): Promise<ThreadReport> {
    const { id, settings } = grant;
    const context = new TaskContext(Object.fromEntries(settings.parameters), this.#progress);
    globalThis.console = consoleOf(id);
    try {
      this.#job ??= await loadJob(settings.module, settings.moduleHash);
      const tools = { job: this.#job, context, progress: this.#progress, bufferBytes: this.#start.bufferBytes };
      if (id.task === "map") await runMapTask(grant, await readInputs(settings.workDirectory, id.index), tools);
      else await runReduceTask(grant, tools);
      return { kind: "complete", counters: context.counters };
    } catch (error) {
      if (error instanceof StoppedError) return { kind: "stopped" };
      const place = placeName(context.file, context.line);
      const message = truncate(`${place === "" ? "" : `in ${place}: `}${errorText(error)}`, maxMessageCharacters);
      const lost = error instanceof MissingRunError ? sourceOf(grant, error.path) : null;
      return lost === null ? { kind: "fail", message } : { kind: "missing", ...lost, message };
    }
  }
}

/** Returns the map attempt that wrote this file. */
function sourceOf({ id, settings, sources }: TaskGrant, path: string): { map: number; mapAttempt: number } | null {
  for (const [map, mapAttempt] of sources.entries()) {
    if (path === runPath(settings.workDirectory, map, mapAttempt, id.index)) return { map, mapAttempt };
  }
  return null;
}

/** Returns a console that starts each line with the task and its attempt. */
function consoleOf(id: AttemptId): Console {
  const prefix = `${taskName(id)}, attempt ${id.attempt}: `;
  const encoder = new TextEncoder();
  const stream = new Writable({
    decodeStrings: false,
    write(text: string, _encoding, done) {
      const lines = text.replace(/\n$/, "").replaceAll("\n", `\n${prefix}`);
      let rest = encoder.encode(`${prefix}${lines}\n`);
      while (rest.length > 0) rest = rest.subarray(Deno.stdout.writeSync(rest));
      done();
    },
  });
  return new Console({ stdout: stream, stderr: stream, colorMode: false });
}

/**
 * Installs handlers that notify the worker's main thread when the job's code calls `Deno.exit` or has an uncaught
 * error.
 */
function serve(thread: TaskThread): void {
  const exit = Deno.exit;
  // Deno.exit would otherwise terminate this thread without a report to the worker.
  Deno.exit = (code) => {
    thread.report({ kind: "exited", message: `the job's code has called Deno.exit(${code ?? ""})` });
    return exit(code);
  };
  // Fail the task if a promise rejection is unhandled, or if a timer callback of the job throws.
  globalThis.addEventListener("unhandledrejection", (event) => {
    event.preventDefault();
    thread.report({ kind: "fail", message: truncate(errorText(event.reason), maxMessageCharacters) });
  });
  globalThis.addEventListener("error", (event) => {
    event.preventDefault();
    thread.report({ kind: "fail", message: truncate(errorText(event.error), maxMessageCharacters) });
  });
}

/** Executes the tasks that this thread's {@link JobThread} sends. */
export function runTaskThread(): void {
  globalThis.addEventListener("message", (event) => {
    serve(new TaskThread((event as MessageEvent<ThreadStart>).data));
  }, { once: true });
}

if (import.meta.main) runTaskThread();
