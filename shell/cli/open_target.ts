/**
 * Gives a command its store: a running cluster with `--servers`, or the directory of a stopped node with `--data`.
 *
 * @module
 */
import type { Flags } from "../common/command.ts";
import { UsageError } from "../common/failure.ts";
import type { Output } from "../common/output.ts";
import { type ClusterTarget, readTarget } from "../common/target.ts";

/** Runs `body` on the store that the flags select. A directory stays open, and locked, until `body` ends. */
export async function withTarget<Result>(
  flags: Flags,
  output: Output,
  body: (target: ClusterTarget) => Promise<Result>,
): Promise<Result> {
  if (!flags.has("data")) return await body(await readTarget(flags, output));
  if (flags.has("servers")) {
    throw new UsageError("Cannot use both --servers and --data: give --servers if the node runs, and otherwise --data");
  }
  // A command with --servers must not spend time on loading a server.
  const { withOfflineStore } = await import("./offline_store.ts");
  return await withOfflineStore(flags, output, body);
}
