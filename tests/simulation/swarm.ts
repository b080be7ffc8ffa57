/**
 * Runs many seeds on several cores, in worker processes that each run one seed at a time.
 *
 * @module
 */
import { shortRunFlags } from "../support/v8_flags.ts";
import type { SeedReport } from "./reports/seed_report.ts";

/** What a worker process is asked to do. */
export interface SeedTask {
  /** The seed. */
  readonly seed: number;
  /** Whether to run the seed twice and compare the two runs. */
  readonly twice: boolean;
}

/** A worker's reply: the report without the trace. */
export type SeedAnswer = Omit<SeedReport, "trace"> & {
  /** Hash of the second run, or null if the seed ran only once. */
  readonly secondHash: string | null;
};

/** Settings of {@link runSwarm}. */
export interface SwarmOptions {
  /** The seeds. */
  readonly tasks: readonly SeedTask[];
  /** Number of worker processes. */
  readonly workers: number;
  /** The script of a worker process, and its arguments. */
  readonly workerArguments: readonly string[];
  /** Called for each completed seed. Returning false stops the swarm. */
  readonly onAnswer: (answer: SeedAnswer) => boolean;
}

/**
 * Timeout of a seed, in milliseconds of real time. A seed that takes longer is considered hung. A typical seed takes a
 * second. Only another process can detect a hang, since code that never yields blocks its own event loop.
 */
const maxSeedMs = 300_000;

/** The V8 flags of a process that runs seeds. */
export const workerFlags = `--v8-flags=${shortRunFlags},--initial-heap-size=512`;

/** Stands in place of a check's name for a seed that reached {@link maxSeedMs}. No property is known to be violated. */
export const timedOut = "timeout";

/** Runs all seeds, or stops early if `onAnswer` returns false. Rejects if a worker process dies. */
export async function runSwarm({ tasks, workers, workerArguments, onAnswer }: SwarmOptions): Promise<void> {
  let next = 0;
  let isRunning = true;
  const children: Deno.ChildProcess[] = [];
  const take = (): SeedTask | undefined => isRunning ? tasks[next++] : undefined;
  const report = (answer: SeedAnswer): void => {
    if (!isRunning || onAnswer(answer)) return;
    isRunning = false;
    // The other workers' results are no longer needed.
    children.forEach(kill);
  };
  /** Runs one worker process until no task is left. If a seed hangs, kills the process and returns the next task. */
  const runWorker = async (first: SeedTask): Promise<SeedTask | undefined> => {
    const child = spawn(workerArguments);
    children.push(child);
    const writer = child.stdin.getWriter();
    let overdue: SeedTask | null = null;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const assign = (task: SeedTask): Promise<void> => {
      timer = setTimeout(() => {
        overdue = task;
        kill(child);
      }, task.twice ? 2 * maxSeedMs : maxSeedMs);
      return writer.write(new TextEncoder().encode(`${JSON.stringify(task)}\n`));
    };
    await assign(first);
    for await (const line of linesOf(child.stdout)) {
      clearTimeout(timer);
      report(JSON.parse(line));
      const task = take();
      if (task === undefined) break;
      await assign(task);
    }
    clearTimeout(timer);
    await writer.close().catch(() => {});
    const { code } = await child.status;
    if (overdue !== null) {
      report(timedOutAnswer(overdue));
      return take();
    }
    if (code !== 0 && isRunning) throw new Error(`Cannot continue: a worker process exited with code ${code}`);
    return undefined;
  };
  const work = async (): Promise<void> => {
    for (let task = take(); task !== undefined;) task = await runWorker(task);
  };
  await Promise.all(Array.from({ length: workers }, work));
}

function spawn(workerArguments: readonly string[]): Deno.ChildProcess {
  return new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-config", "--no-lock", workerFlags, ...workerArguments],
    stdin: "piped",
    stdout: "piped",
    stderr: "inherit",
  }).spawn();
}

/** The result for a seed that timed out. */
function timedOutAnswer({ seed }: SeedTask): SeedAnswer {
  const message = `the run did not finish within ${maxSeedMs / 1000} s of real time; it hangs, or the machine is busy`;
  return {
    seed,
    violation: { check: timedOut, message },
    traceHash: "",
    secondHash: null,
    nodes: 0,
    simulatedMs: 0,
    realMs: maxSeedMs,
    events: 0,
    answered: 0,
    recoveryTimeouts: null,
    counts: {},
  };
}

function kill(child: Deno.ChildProcess): void {
  try {
    child.kill("SIGKILL");
  } catch {
    // It has already exited.
  }
}

/** Splits a stream of bytes into lines. */
export async function* linesOf(stream: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  let rest = "";
  const decoder = new TextDecoder();
  for await (const chunk of stream) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
