/**
 * The client commands, such as `balsa get`, which call a running cluster.
 *
 * @module
 */
import { clusterCommands } from "../commands/table.ts";
import type { Command } from "../common/command.ts";
import type { Output } from "../common/output.ts";
import { type ShellCommand, withShell } from "../common/session.ts";
import { readTarget, targetOptions } from "../common/target.ts";

/** The commands of the prompt that are also subcommands of `balsa`. */
export const clientCommands: readonly Command<Output>[] = clusterCommands.map(onCluster);

/**
 * Turns a command of the interactive prompt into a subcommand of `balsa`. The subcommand gets additional options, such
 * as `--servers`, that select the cluster.
 */
function onCluster({ run, ...command }: ShellCommand): Command<Output> {
  return {
    ...command,
    // A subcommand such as "member list" inherits these options from "member".
    ...(command.name.includes(" ") ? {} : { sharedOptions: targetOptions }),
    ...(run && {
      run: async (output, flags, words) =>
        await withShell(
          { ...await readTarget(flags, output), stdinIsFree: true },
          async (context) => await run(context, flags, words),
        ),
    }),
  };
}
