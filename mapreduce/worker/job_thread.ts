/**
 * The worker's handle on the thread that runs a job's code. Each job gets a new thread, so the job's modules are loaded
 * afresh. The worker stays responsive whatever the code does, even in an infinite loop or a call of `Deno.exit`.
 *
 * @module
 */
import { type Counters, Progress } from "../context.ts";
import type { TaskGrant } from "../protocol/protocol.ts";

/** The first message to a new thread. */
export interface ThreadStart {
  /** The port on which the thread receives tasks and sends reports. */
  readonly port: MessagePort;
  /** See {@link Progress.memory}. */
  readonly memory: SharedArrayBuffer;
  /** See `WorkerOptions.bufferBytes`. */
  readonly bufferBytes: number;
}

/** A message to a thread: a task, or the request to stop. */
export type ThreadMessage = TaskGrant | "stop";

/** The outcome of a task. */
export type ThreadReport =
  | { readonly kind: "complete"; readonly counters: Counters }
  /** The job's code has thrown. */
  | { readonly kind: "fail"; readonly message: string }
  /** The output of the given map attempt is missing or damaged. */
  | { readonly kind: "missing"; readonly map: number; readonly mapAttempt: number; readonly message: string }
  /** The job's code has terminated the thread. */
  | { readonly kind: "exited"; readonly message: string }
  /** The thread confirms a request to stop. */
  | { readonly kind: "stopped" };

/**
 * Time allowed for a thread to confirm that it has stopped, in milliseconds. If the thread does not confirm in time,
 * the whole worker process must exit. So the timeout is generous: a thread that is merely starved of CPU must be able
 * to meet it.
 */
const stopTimeoutMs = 5000;

/** A thread that executes tasks of one job. */
export class JobThread {
  /** The job whose code is loaded. */
  readonly job: string;
  /** The progress of the current task. */
  readonly progress: Progress = new Progress();
  readonly #worker: Worker;
  readonly #port: MessagePort;
  #report = Promise.withResolvers<ThreadReport>();
  #hasExited = false;

  /** Starts the thread. `script` is the thread's main module, which must call `runTaskThread`. */
  constructor(job: string, bufferBytes: number, script: URL) {
    this.job = job;
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    port1.onmessage = ({ data }) => this.#reported(data);
    this.#worker = new Worker(script, { type: "module", name: job });
    this.#worker.onerror = (event) => {
      event.preventDefault(); // Otherwise the error would terminate the main thread, too.
      this.#reported({ kind: "exited", message: event.message });
    };
    const start: ThreadStart = { port: port2, memory: this.progress.memory, bufferBytes };
    this.#worker.postMessage(start, [port2]);
  }

  /** Executes a task. Only one task may run at a time. */
  execute(grant: TaskGrant): Promise<ThreadReport> {
    this.#report = Promise.withResolvers();
    this.#port.postMessage(grant);
    return this.#report.promise;
  }

  /**
   * Terminates the thread, even during a task. Returns false if the job's code is blocking the thread, as an infinite
   * loop does. The only way to stop a blocked thread is to exit the process.
   */
  async end(): Promise<boolean> {
    this.progress.stop();
    this.#report = Promise.withResolvers();
    this.#port.postMessage("stop" satisfies ThreadMessage);
    const timedOut = Promise.withResolvers<null>();
    const timer = setTimeout(timedOut.resolve, stopTimeoutMs, null);
    const report = this.#hasExited ? undefined : await Promise.race([this.#report.promise, timedOut.promise]);
    clearTimeout(timer);
    this.#port.close();
    this.#worker.terminate();
    return report !== null;
  }

  #reported(report: ThreadReport): void {
    if (report.kind === "exited") this.#hasExited = true;
    this.#report.resolve(report);
  }
}
