/**
 * The client commands, such as `balsa get`, which call a running cluster or open a stopped store.
 *
 * @module
 */
import { clusterCommands } from "../commands/table.ts";
import type { Command, Option } from "../common/command.ts";
import type { Output } from "../common/output.ts";
import { type ShellCommand, withShell } from "../common/session.ts";
import { dataOption, targetOptions } from "../common/target.ts";
import { withTarget } from "./open_target.ts";

/** The commands of the prompt that are also subcommands of `balsa`. */
export const clientCommands: readonly Command<Output>[] = clusterCommands.map((command) => {
  // In `balsa lock NAME curl --data TEXT`, the flag is meant for the program.
  const sharedOptions = command.name === "lock" ? targetOptions : [...targetOptions, dataOption];
  return asSubcommand(command, sharedOptions, withTarget);
});

/**
 * Turns a command of the interactive prompt into a subcommand of `balsa`. The subcommand gets `sharedOptions`, such as
 * `--servers`, with which `open` selects the store.
 */
export function asSubcommand(
  { run, ...command }: ShellCommand,
  sharedOptions: readonly Option[],
  open: typeof withTarget,
): Command<Output> {
  return {
    ...command,
    // A subcommand such as "member list" inherits these options from "member".
    ...(command.name.includes(" ") ? {} : { sharedOptions }),
    ...(run && {
      run: (output, flags, words) =>
        open(
          flags,
          output,
          (target) => withShell({ ...target, stdinIsFree: true }, async (context) => await run(context, flags, words)),
        ),
    }),
  };
}
