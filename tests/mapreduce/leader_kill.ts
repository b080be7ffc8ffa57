/**
 * Runs a job and kills the coordinators' leader at a random moment. The test suite does this a few times. To do it many
 * times, run this command:
 *
 * ```sh
 * deno run -A tests/mapreduce/leader_kill.ts 50
 * ```
 *
 * @module
 */
import { jobFromModule } from "../../mapreduce/job.ts";
import * as wordCount from "../../mapreduce/samples/word_count.ts";
import { MembersClient, realPlatform } from "../../raft/mod.ts";
import { LocalJob } from "../../shell/mapreduce/local_job.ts";
import { JobDirectory, moduleOf, sequentialLines } from "./job_runs.ts";

const bookCount = 12;
/** The number of map tasks that the job has when it runs with two workers. */
const mapCount = 8;
/** Approximate duration of the job without a failure, in milliseconds. The leader is killed within this time. */
const usualMs = 1500;

/** The outcome of a run. */
export interface LeaderKillRun {
  /** Whether a leader was killed before the job was done. */
  readonly wasKilled: boolean;
  /** Whether the output equals that of a sequential run of the same job. */
  readonly isEqual: boolean;
  /** Number of tasks in the job. */
  readonly tasks: number;
  /** Number of times that a task was started, including retries. */
  readonly attempts: number;
  /** Number of attempts that were retries of a task. */
  readonly repeated: number;
  /** Duration in seconds. */
  readonly seconds: number;
}

/** Returns the leader's address. */
async function leaderOf(addresses: readonly string[]): Promise<string> {
  const { members } = await new MembersClient(addresses, realPlatform).list();
  return members.find(({ isLeader }) => isLeader)?.address ?? "";
}

/** When to kill the leader: `afterMs` after the job is submitted, or when `mapsDone` map tasks are done. */
export type KillMoment = { readonly afterMs: number } | { readonly mapsDone: number };

/** Runs word count, and kills the leader. */
export async function runWithLeaderKill(moment: KillMoment, coordinators = 3): Promise<LeaderKillRun> {
  await using directory = await JobDirectory.create();
  const books = await directory.writeBooks(bookCount, 200_000);
  const startedAtMs = performance.now();
  const due = Promise.withResolvers<void>();
  await using job = await LocalJob.start(
    directory.options(moduleOf("../../mapreduce/samples/word_count.ts"), {
      coordinators,
      onStatus: ({ mapsDone }) => {
        if ("mapsDone" in moment && mapsDone >= moment.mapsDone) due.resolve();
      },
    }),
  );
  if ("afterMs" in moment) setTimeout(due.resolve, moment.afterMs);
  let isOver = false;
  let wasKilled = false;
  const kill = async (): Promise<void> => {
    await due.promise;
    while (!isOver && !wasKilled) {
      const pid = job.coordinators?.pids.get(await leaderOf(job.addresses));
      if (pid === undefined || isOver) continue;
      Deno.kill(pid, "SIGKILL");
      wasKilled = true;
    }
  };
  const killing = kill();
  const status = await job.finished();
  isOver = true;
  due.resolve();
  await killing;
  const seconds = (performance.now() - startedAtMs) / 1000;
  const [lines, expected] = [
    await directory.outputLines(),
    await sequentialLines(jobFromModule(wordCount, "wc"), books),
  ];
  const isEqual = lines.length > 0 && JSON.stringify(lines) === JSON.stringify(expected);
  const tasks = status.maps + status.reduces + 1;
  return { wasKilled, isEqual, tasks, attempts: status.attempts, repeated: status.repeated, seconds };
}

if (import.meta.main) {
  const runs = Number(Deno.args[0] ?? 50);
  const totals = { killed: 0, equal: 0, attempts: 0, repeated: 0 };
  for (let run = 1; run <= runs; run++) {
    // Alternate between killing by elapsed time and killing by progress, because each method reaches moments that the
    // other misses.
    const moment = run % 2 === 0
      ? { afterMs: Math.round(Math.random() * usualMs) }
      : { mapsDone: Math.floor(Math.random() * mapCount) };
    const result = await runWithLeaderKill(moment);
    console.log(`run ${run}:`, JSON.stringify({ ...moment, ...result }));
    totals.killed += Number(result.wasKilled);
    totals.equal += Number(result.isEqual);
    totals.attempts += result.attempts;
    totals.repeated += result.repeated;
  }
  console.log(`${runs} runs:`, JSON.stringify(totals));
  if (totals.equal !== runs) Deno.exit(1);
}
