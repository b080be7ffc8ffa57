/**
 * The table of the commands that the interactive prompt accepts. Most of them also run as one-shot commands, such as
 * `balsa get KEY`. The parsers, completion and help are derived from this table.
 *
 * @module
 */
import { collectionsCommand } from "./collections.ts";
import { printHelp } from "./help.ts";
import { singleKeyCommands } from "./keys.ts";
import { leaseCommand } from "./lease.ts";
import { localNodeCommands } from "./local_nodes.ts";
import { lockCommand } from "./lock.ts";
import { locksCommand } from "./locks.ts";
import { memberCommands } from "./members.ts";
import { queueCommand } from "./queue.ts";
import { rangeCommands } from "./ranges.ts";
import { tokenCommands } from "./tokens.ts";
import { transactionCommand } from "./transaction.ts";
import { exportCommand } from "./export.ts";
import { importCommand } from "./import/command.ts";
import { upgradeCommands } from "./upgrade.ts";
import { watchCommand } from "./watch.ts";
import { UsageError } from "../common/failure.ts";
import { wideOption } from "../common/command.ts";
import type { ShellCommand, ShellContext } from "../common/session.ts";

/** The commands on keys. */
export const keyCommands: readonly ShellCommand[] = [
  ...singleKeyCommands,
  ...rangeCommands,
  transactionCommand,
  collectionsCommand,
  watchCommand,
  leaseCommand,
  lockCommand,
  locksCommand,
  queueCommand,
  exportCommand,
  importCommand,
];

/** The commands that are also available on the command line: key commands and cluster administration. */
export const clusterCommands: readonly ShellCommand[] = [
  ...keyCommands,
  ...memberCommands,
  ...upgradeCommands,
  ...tokenCommands,
];

/** The commands of the prompt. `common/help_groups.ts` has their order in help. */
export const promptCommands: readonly ShellCommand[] = [
  ...clusterCommands,
  ...localNodeCommands,
  {
    name: "time",
    arguments: "<setting:string:switch>",
    usage: "<on|off>",
    description: "Show how long each call takes, or stop showing it",
    choices: { switch: ["on", "off"] },
    run(context, _flags, [setting]) {
      if (setting !== "on" && setting !== "off") {
        throw new UsageError(`Cannot set time to "${setting}"; type: time on, or: time off`);
      }
      context.showTime = setting === "on";
    },
  },
  {
    name: "clear",
    description: "Clear the screen",
    run({ output }) {
      if (output.isTerminal) output.control("\x1b[H\x1b[2J\x1b[3J");
    },
  },
  {
    name: "help",
    arguments: "[command...]",
    usage: "[command]",
    description: "Show this list, or the help for one command",
    options: [wideOption],
    run(context, flags, words) {
      const topic = words.length === 0 ? undefined : words.join(" ");
      printHelp(context, flags, commandsFor(context), topic);
    },
  },
  {
    name: "exit",
    description: "Exit the shell (or press Ctrl-D)",
    run(context) {
      context.isLeaving = true;
    },
  },
];

/** Returns the prompt commands that this shell supports. */
export function commandsFor(context: Pick<ShellContext, "isSharded" | "localNodes">): readonly ShellCommand[] {
  return promptCommands.filter(({ needsOneCluster, needsLocalNodes }) =>
    !(needsOneCluster && context.isSharded) && !(needsLocalNodes && context.localNodes === undefined)
  );
}
