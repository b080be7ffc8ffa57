/**
 * queue: counts the jobs of a queue, lists the failed ones, and retries or removes them.
 *
 * @module
 */
import type { FailedJob, Queue, QueueCounts } from "../../mod.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { type Flags, jsonOption, wideOption } from "../common/command.ts";
import { counted, cut, palette, renderField, renderForTerminal, renderTable } from "../common/render.ts";
import { call, columnsFor, printDone, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The arguments of each action. */
const usages: ReadonlyMap<string, readonly string[]> = new Map(Object.entries({
  counts: ["<name>"],
  failed: ["<name>"],
  retry: ["<name>", "<id>"],
  remove: ["<name>", "<id>"],
}));

const actions = [...usages.keys()];

/** In a table, a job's data and its error each get this share of the terminal's width. */
const cellShare = 0.28;

/** The `queue` command. */
export const queueCommand: ShellCommand = {
  name: "queue",
  arguments: "<action:string:queue> [words...]",
  usage: "counts|failed|retry|remove …",
  description: "Inspect a job queue, or retry or remove a job",
  details: [
    "queue counts <name>: count the waiting, delayed, running and failed jobs",
    "queue counts <name> --check: the same, and exit with 1 if a job has failed",
    "queue failed <name>: list the failed jobs: id, attempts, data and error",
    "queue retry <name> <id>: queue a failed job again, with all its attempts",
    "queue retry <name> --all: the same for every failed job; prints their number",
    "queue remove <name> <id>: delete a job that is not running",
  ],
  options: [
    ["--all", "With retry: all failed jobs"],
    ["--check", "With counts: fail if the queue has a failed job"],
    jsonOption,
    wideOption,
  ],
  choices: { queue: actions },
  run,
};

async function run(context: ShellContext, flags: Flags, [action = "", ...rest]: readonly string[]): Promise<void> {
  const usage = usages.get(action);
  if (usage === undefined) {
    throw new UsageError(`Unknown queue action ${JSON.stringify(action)}: use ${actions.join(", ")}`);
  }
  const isAll = flags.isSet("all");
  if (isAll && action !== "retry") throw new UsageError(`Cannot run queue ${action}: only queue retry takes --all`);
  if (flags.isSet("check") && action !== "counts") {
    throw new UsageError(`Cannot run queue ${action}: only queue counts takes --check`);
  }
  if (rest.length !== (isAll ? 1 : usage.length)) {
    const alternative = action === "retry" ? ", or as queue retry <name> --all" : "";
    throw new UsageError(`Cannot run queue ${action}: write it as queue ${action} ${usage.join(" ")}${alternative}`);
  }
  const [name = "", id = ""] = rest;
  const queue = context.clerk.queue(name);
  if (isAll) await retryAll(context, queue, flags.isSet("json"));
  else if (action === "retry" || action === "remove") await change(context, queue, action, id, flags.isSet("json"));
  else if (action === "counts") await count(context, queue, flags);
  else await printFailed(context, queue, flags);
}

async function count(context: ShellContext, queue: Queue, flags: Flags): Promise<void> {
  const counts = await call(context, "count the jobs", "", (options) => queue.counts(options));
  printCounts(context, queue, counts, flags.isSet("json"));
  if (!flags.isSet("check") || counts.failed === 0) return;
  const failed = counted(counts.failed, "failed job");
  throw new CommandFailed(`The queue ${JSON.stringify(queue.name)} has ${failed}; see: queue failed`);
}

function printCounts({ output }: ShellContext, queue: Queue, counts: QueueCounts, asJson: boolean): void {
  if (asJson) return output.result(JSON.stringify({ queue: queue.name, ...counts }));
  const rows = Object.entries(counts).map(([state, count]) => [state, String(count)]);
  if (output.isTerminal) return output.result(renderTable(["state", ">jobs"], rows, palette(output.colors)));
  for (const row of rows) output.result(row.join("\t"));
}

async function printFailed(context: ShellContext, queue: Queue, flags: Flags): Promise<void> {
  const { output } = context;
  const asJson = flags.isSet("json");
  const jobs = failedJobs(context, queue);
  if (asJson || !output.isTerminal) {
    for await (const job of jobs) {
      output.result(asJson ? JSON.stringify(job) : lineOf(job));
      if (output.isClosed) break;
    }
    return;
  }
  const cellColumns = Math.floor(cellShare * columnsFor(context, flags));
  const rows = await Array.fromAsync(jobs, (job) => rowOf(job, cellColumns));
  if (rows.length === 0) return output.note("No failed jobs");
  output.result(renderTable(["id", ">attempts", "data", "error"], rows, palette(output.colors)));
}

/** The shell's timeout applies to each job, so that a long list does not exceed it. */
async function* failedJobs(context: ShellContext, queue: Queue): AsyncGenerator<FailedJob> {
  const listing = new AbortController();
  const abort = (): void => listing.abort();
  const jobs = queue.failed({ signal: listing.signal });
  for (;;) {
    const { done, value } = await call(context, "list the failed jobs", "", ({ signal }) => {
      signal?.throwIfAborted();
      signal?.addEventListener("abort", abort);
      return jobs.next().finally(() => signal?.removeEventListener("abort", abort));
    });
    if (done) return;
    yield value;
  }
}

function fieldOf(text: string): string {
  return renderField(text, /[\n\t]/);
}

function lineOf({ id, attempts, data, error }: FailedJob): string {
  return [fieldOf(id), attempts, JSON.stringify(data) ?? "", fieldOf(error)].join("\t");
}

/** The id is never shortened, because `retry` and `remove` need it. */
function rowOf({ id, attempts, data, error }: FailedJob, cellColumns: number): string[] {
  const cell = (text: string): string => cut(renderForTerminal(text), cellColumns);
  const shownId = renderForTerminal(fieldOf(id));
  return [shownId, String(attempts), cell(JSON.stringify(data) ?? ""), cell(error.replace(/\s+/g, " "))];
}

/** The listing is ordered by id, so a job that fails again meanwhile is not retried twice. */
async function retryAll(context: ShellContext, queue: Queue, asJson: boolean): Promise<void> {
  let retried = 0;
  const unreadable: string[] = [];
  try {
    for await (const { id, data } of failedJobs(context, queue)) {
      if (data === undefined) unreadable.push(id);
      else if (await call(context, "retry", "", (options) => queue.retry(id, options))) retried++;
    }
  } finally {
    context.output.result(asJson ? JSON.stringify({ queue: queue.name, retried }) : String(retried));
  }
  if (unreadable.length === 0) return;
  throw new CommandFailed(
    `Cannot retry ${unreadable.length} of the jobs, such as ${JSON.stringify(unreadable[0])}: ` +
      "the record is missing or malformed; see: queue remove",
  );
}

async function change(
  context: ShellContext,
  queue: Queue,
  verb: "retry" | "remove",
  id: string,
  asJson: boolean,
): Promise<void> {
  const ok = await call(context, verb, "", (options) => queue[verb](id, options));
  if (asJson) context.output.result(JSON.stringify({ queue: queue.name, id, ok }));
  if (!ok) {
    const reason = verb === "retry"
      ? "no failed job has this id; see: queue failed"
      : "it is running, or does not exist; see: queue counts";
    throw new CommandFailed(`Cannot ${verb} job ${JSON.stringify(id)} of ${JSON.stringify(queue.name)}: ${reason}`);
  }
  if (!asJson) printDone(context);
}
