/**
 * `disk export`: prints the keys that a store had before a mistake, from the data directory of a stopped node.
 *
 * @module
 */
import { pastKeysIn } from "../../kv/internal_node.ts";
import { StorageError } from "../../raft/internal.ts";
import type { LogPoint, ReplayLimit } from "../../raft/internal_node.ts";
import type { Command, Flags } from "../common/command.ts";
import { CommandFailed, exitFailed, exitOk, UsageError } from "../common/failure.ts";
import type { Output } from "../common/output.ts";
import { describeLoss, describeWrongValues } from "./disk_loss.ts";
import { prefixOption, printKeys } from "./snapshot.ts";

/** The `disk export` command. */
export const diskExportCommand: Command<Output> = {
  name: "disk export",
  arguments: "<directory:file>",
  description: "Print the keys as they were at an earlier point, for use with balsa import; say how far back it can.",
  details: [
    "`disk export` says how far back the directory reaches: to the older of its",
    "two snapshots, which is at least the last 16 MiB of writes (or half of",
    "`--max-raft-state`) unless the node has just caught up or moved shards. It",
    "changes no data, works on a read-only mount as `disk verify` does, and needs",
    "as much memory as the node. In a sharded store, run it for one server of",
    "each group. Of a damaged directory, it prints the newest intact state,",
    "says what is lost or wrong, and exits with 1.",
  ],
  options: [
    [
      "--before <point:string>",
      "A time with its zone, such as 2026-01-31T14:05Z, or the index of a log entry; the end of the log by default",
    ],
    prefixOption,
  ],
  examples: [[
    "Undo a deletion",
    "balsa disk export data/n2 --before 2026-01-31T14:05Z --prefix users/ | balsa import",
  ]],
  run: exportPast,
};

async function exportPast(output: Output, flags: Flags, [directory = ""]: readonly string[]): Promise<number> {
  const before = flags.text("before");
  const limit = before === null ? { index: Infinity } : readLimit(before);
  const past = await pastKeysIn(directory, limit).catch((error) => {
    if (error instanceof StorageError || !(error instanceof Error)) throw error;
    const isSystemError = "errno" in error;
    if (isSystemError) throw new CommandFailed(`Cannot read ${directory}: ${error.message}`);
    throw new CommandFailed(
      `Cannot print the keys of ${directory}: its state is not that of a key/value store (${error.message})`,
    );
  });
  const { reached, oldest, newest, loss, entries } = past;
  if (past.wrongSnapshots.length > 0) output.note(describeWrongValues(past));
  if (loss !== undefined) output.note(`${directory} is damaged.\n${describeLoss(loss)}`);
  const reach = `reaches from ${describe(oldest)} to ${describe(newest)}`;
  if (reached === null) {
    throw new CommandFailed(
      `Cannot print the keys before ${before}: ${directory} ${reach}. Try another node's directory, or a backup`,
    );
  }
  output.note(`${directory} ${reach}. The keys are as of ${describe(reached)}.`);
  if (loss === undefined && reached.last.index === newest.last.index) {
    output.note("That is the end of its log: the cluster may have later writes, or may have dropped the last ones.");
  }
  if (before === null) output.note("To get the keys before a mistake, add --before with its time.");
  await printKeys(output, flags, directory, entries);
  // A script must not take a partial export for a complete one.
  return loss === undefined && past.doubts === null ? exitOk : exitFailed;
}

/** Requires a zone, because a guess that is an hour off would export the wrong state without an error. */
function readLimit(text: string): ReplayLimit {
  if (/^\d{1,15}$/.test(text)) return { index: Number(text) };
  const [, day = "", time] = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d))$/.exec(text) ??
    [];
  const clusterTimeMs = Date.parse(`${day}T${time}`);
  // `Date.parse` turns February 30 into March 2.
  if (Number.isFinite(clusterTimeMs) && new Date(day).toISOString().startsWith(day)) return { clusterTimeMs };
  throw new UsageError(
    `Cannot use --before ${text}: write a time with its zone, such as 2026-01-31T14:05Z or 2026-01-31T15:05:30+01:00, ` +
      "or the index of a log entry",
  );
}

function describe({ last: { index }, clusterTimeMs }: LogPoint): string {
  if (clusterTimeMs === 0) return "the cluster's start";
  return `entry ${index} (${new Date(clusterTimeMs).toISOString()})`;
}
