/**
 * The `state`, `call` and `jobs` commands. They work on a cluster that runs a *program*: an application's own state
 * machine, defined with `replicate()`. None of them needs the program's code.
 *
 * @module
 */
import {
  CallError,
  Clerk,
  CommandError,
  connect,
  type Connected,
  type JobInfo,
  type JobState,
  type Replicated,
  type ReplicatedCommand,
} from "../../mod.ts";
import { openInput } from "./backup_pipes.ts";
import { programIn } from "../../raft/replicate/stored_program.ts";
import { type Command, type Flags, jsonOption } from "../common/command.ts";
import { CommandFailed, exitFailed, exitUnknown, UsageError } from "../common/failure.ts";
import type { Output } from "../common/output.ts";
import { counted, cut, palette, renderForTerminal, renderTable } from "../common/render.ts";
import { compactJson, jsonLines, readPath, valueAt } from "../common/state_json.ts";
import { type ClusterTarget, readTarget, targetOptions } from "../common/target.ts";
import { describeReason, WaitingNotice } from "../common/waiting.ts";

/** The commands for clusters that run a program. */
export const replicateCommands: readonly Command<Output>[] = [
  {
    name: "state",
    arguments: "[path:string]",
    description: "Print the state of a replicate() program, or a part of it, as JSON.",
    details: [
      "- A path of `balsa state` can be written like `orders[7].item` or",
      '  `hosts["example.com"]`. A missing path, or a command that throws, gives',
      "  exit code 1. With tokens, reading and listing need the `read` right, and",
      "  calls and changes of jobs need `write`.",
      "- In the JSON, a `Map` or `ReplicatedMap` is an array of `[key, value]`",
      "  pairs, and a `Set` is an array. A `Date` (ISO 8601), a `Uint8Array` (hex),",
      "  a `bigint`, NaN and Infinity are strings.",
    ],
    options: [...targetOptions, ["--backup <file:file>", "Read this backup instead of a running cluster"]],
    examples: [
      ["One account", "balsa state accounts.ann"],
      ["An order in a backup", "balsa state --backup backup-monday 'orders[7]'"],
    ],
    run: printState,
  },
  {
    name: "call",
    arguments: "<name:string> [json:string]",
    description: "Run a command of a replicate() program, and print its result as JSON.",
    options: [
      ...targetOptions,
      ["--idempotency-key <key:string>", "A later call with this key gets the first result, and does not run again"],
    ],
    examples: [["A transfer", `balsa call transfer '{"from":"ann","to":"bob","amount":40}'`]],
    run: callCommand,
  },
  {
    name: "jobs",
    description: "List the timers and effects of a replicate() program, failed ones first.",
    options: [
      ...targetOptions,
      ["--state <state:string>", "Only jobs that are pending, running, retrying or failed"],
      ["--limit <count:integer>", "List at most this many", { default: 100 }],
      jsonOption,
    ],
    examples: [["What has failed, and why", "balsa jobs --state failed"]],
    run: printJobs,
  },
  {
    name: "jobs cancel",
    arguments: "<id:string>",
    description: "Remove a job. Recurring work skips one run.",
    options: targetOptions,
    run: (output, flags, [id = ""]) => changeJob(output, flags, "cancel", id),
  },
  {
    name: "jobs retry",
    arguments: "[id:string]",
    description: "Run a job now, also one that has failed.",
    options: [...targetOptions, ["--all", "Every job that has failed or waits for another attempt"]],
    run: retryJobs,
  },
];

type AnyProgram = Replicated<object, Record<string, ReplicatedCommand<object>>>;

/** Default timeout, in milliseconds, for finding out whether the cluster runs a program or the key/value store. */
const statusTimeoutMs = 10_000;
/** Output is written in chunks of this many characters. */
const chunkLength = 64 * 1024;

async function printState(output: Output, flags: Flags, [word = ""]: readonly string[]): Promise<void> {
  const file = flags.text("backup");
  const steps = readPath(word);
  const state = file !== null
    ? await stateOfBackup(file)
    : await withProgram(output, flags, "read the state", (program) => program.read((state) => state));
  printJson(output, valueAt(state, steps));
}

async function stateOfBackup(file: string): Promise<unknown> {
  const backup = await openInput(file);
  await using _backup = backup; // See `tests/minify_long_test.ts`.
  const program = await programIn(backup);
  if (program !== null) return program.state;
  throw new CommandFailed(
    `Cannot print the state of ${file}: it holds no state of a replicate() program; for a store, use balsa snapshot export`,
  );
}

async function callCommand(output: Output, flags: Flags, [name = "", json]: readonly string[]): Promise<void> {
  const argument = json === undefined ? undefined : readArgument(json);
  const result = await withProgram(output, flags, `call ${renderForTerminal(name)}`, async (program) => {
    const command = program.call[name];
    if (command === undefined) throw new CommandFailed(`Cannot call ${name}: no command can have that name`);
    return await command(argument, { idempotencyKey: flags.text("idempotencyKey") });
  });
  if (result !== undefined) printJson(output, result);
}

const jobStates: readonly JobState[] = ["pending", "running", "retrying", "failed"];

async function printJobs(output: Output, flags: Flags): Promise<void> {
  const state = jobStates.find((state) => state === flags.word("state"));
  if (state === undefined && flags.has("state")) {
    throw new UsageError(`Cannot list the jobs: --state must be one of ${jobStates.join(", ")}`);
  }
  const limit = flags.integer("limit", 1) ?? Infinity;
  const jobs: JobInfo[] = [];
  await withJobs(output, flags, "list the jobs", async (all) => {
    for await (const job of all.list({ state })) if (jobs.push(job) > limit) break;
  });
  const hasMore = jobs.splice(limit).length > 0;
  if (flags.isSet("json")) printJson(output, jobs);
  else if (jobs.length === 0) output.note(`There are no ${state === undefined ? "" : `${state} `}jobs.`);
  else output.result(renderTable(jobHeaders, jobs.map(jobRow), palette(output.colors)));
  if (hasMore) output.note(`There are more than ${counted(limit, "job")}; raise --limit, or use --state.`);
}

const jobHeaders = ["id", "kind", "name", "state", "time", ">attempts", "argument", "last error"];

function jobRow({ id, kind, name, state, timeMs, attempts, argument, error }: JobInfo): string[] {
  const cell = (text: string): string => renderForTerminal(text.replace(/\s+/g, " "));
  const time = new Date(timeMs).toISOString().replace(/\.\d+Z$/, "Z");
  const shown = argument === undefined ? "" : cut(cell(compactJson(argument)), 30);
  return [id, kind, cell(name), state, time, String(attempts), shown, cell(error ?? "")];
}

async function retryJobs(output: Output, flags: Flags, [id]: readonly string[]): Promise<void> {
  if (flags.isSet("all") === (id !== undefined)) throw new UsageError("Cannot retry: give either a job's id or --all");
  if (id !== undefined) return await changeJob(output, flags, "retry", id);
  await withJobs(output, flags, "retry the jobs", async (jobs) => {
    // List them first, because a retried job moves within the list. A first attempt is most likely still running.
    const ids = new Set<string>();
    for await (const { id, state, attempts } of jobs.list()) {
      if (state === "running" ? attempts > 1 : state !== "pending") ids.add(id);
    }
    let count = 0;
    for (const id of ids) if (await jobs.retry(id)) count++;
    output.note(`Retried ${counted(count, "job")}.`);
  });
}

async function changeJob(output: Output, flags: Flags, verb: "cancel" | "retry", id: string): Promise<void> {
  const action = `${verb} the job ${renderForTerminal(id)}`;
  if (await withJobs(output, flags, action, (jobs) => jobs[verb](id))) return;
  throw new CommandFailed(`Cannot ${action}: there is no such job; it may have ended. See balsa jobs`);
}

function readArgument(json: string): unknown {
  try {
    return JSON.parse(json, (_name, value: unknown, { source = "" }: { source?: string } = {}) => {
      if (!/^-?\d+$/.test(source) || Number.isSafeInteger(value)) return value;
      throw new RangeError(`${source} would be rounded`);
    });
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new UsageError(
      `Cannot read the argument as JSON: ${renderForTerminal(reason)}; a string needs double quotes, as in '"ann"'`,
    );
  }
}

function printJson(output: Output, value: unknown): void {
  let chunk = "";
  for (const line of jsonLines(value)) {
    if (chunk.length >= chunkLength) {
      output.result(chunk);
      if (output.isClosed) return;
      chunk = "";
    }
    chunk += chunk === "" ? line : `\n${line}`;
  }
  output.result(chunk);
}

/** Like {@link withProgram}. A store has jobs too, but in queues. */
function withJobs<Result>(
  output: Output,
  flags: Flags,
  action: string,
  body: (jobs: Connected<AnyProgram>["jobs"]) => Promise<Result>,
): Promise<Result> {
  return withProgram(output, flags, action, ({ jobs }) => body(jobs), "balsa queue, as in: balsa queue counts NAME");
}

/**
 * Runs `body` with a client of the cluster's program. `action` is used in error messages: "read the state" produces
 * "Cannot read the state: …". `storeCommands` names what to use instead if the cluster is a store.
 */
async function withProgram<Result>(
  output: Output,
  flags: Flags,
  action: string,
  body: (program: Connected<AnyProgram>) => Promise<Result>,
  storeCommands = "get, put and export",
): Promise<Result> {
  const target = await readTarget(flags, output);
  const { clusterName = "", tls, token, timeoutMs } = target;
  const server = await findProgram(target, action, storeCommands);
  const notice = new WaitingNotice(output);
  await using program = connect<AnyProgram>(
    [server, ...target.servers.filter((other) => other !== server)],
    {
      clusterName,
      tls,
      token,
      timeoutMs: timeoutMs ?? Infinity,
      onWaiting: (state) => notice.show({ kind: state.reason, text: describeReason(state) }, state.sinceMs),
    },
  );
  try {
    return await body(program);
  } catch (error) {
    if (!(error instanceof Error) || error instanceof CommandFailed) throw error;
    const isUnknown = error instanceof CallError && error.outcome === "unknown";
    const code = error instanceof CommandError && error.code !== undefined ? ` (code ${error.code})` : "";
    const outcome = isUnknown ? "; the call may still take effect" : "";
    const message = `Cannot ${action}: ${renderForTerminal(error.message + code)}${outcome}`;
    throw new CommandFailed(message, isUnknown ? exitUnknown : exitFailed);
  } finally {
    notice.clear();
  }
}

/**
 * Returns the first server that answers. Throws if that server does not run a program. A call to a program must never
 * be sent to a key/value store, because the store would decode the call as a put.
 */
async function findProgram(
  { servers, clusterName = "", tls, token, timeoutMs }: ClusterTarget,
  action: string,
  storeCommands: string,
): Promise<string> {
  await using clerk = new Clerk(servers, { clusterName, tls, token });
  const options = { timeoutMs: timeoutMs ?? statusTimeoutMs };
  const asked = servers.map(async (server) => ({ server, status: await clerk.status(server, options) }));
  const { server, status } = await Promise.any(asked).catch(({ errors }: AggregateError) => {
    throw new CommandFailed(`Cannot ${action}: no server answers\n${errors.map(({ message }) => message).join("\n")}`);
  });
  if (status.program !== undefined) return server;
  throw new CommandFailed(
    `Cannot ${action}: ${server} does not run a replicate() program; for a key/value store, use ${storeCommands}`,
  );
}
