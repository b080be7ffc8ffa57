/**
 * Checks the option `backups`, for every kind of server.
 *
 * @module
 */
import type { BackupSchedule } from "../backup/scheduler.ts";
import { type Kind, OptionsCheck } from "../common/arguments.ts";
import { invalidNodeOption, NodeOptionsError, validateDirectory } from "./options.ts";

/** The option `backups` of a `RaftServer` or a `ReplicatedStateMachine`. */
export interface BackupOptions {
  /** Saves backups regularly. */
  readonly backups?: BackupSchedule | undefined;
}

/** The field types of the server option `backups`. They are checked at run time. */
export const backupsKind: Kind = new OptionsCheck<BackupSchedule>(
  invalidNodeOption,
  { directory: "string", everyMs: "number", keep: "number" },
  { required: ["directory"] },
);

/** Throws a `NodeOptionsError` if the schedule is invalid. */
export function validateSchedule({ directory, everyMs = 1_000, keep = 1 }: BackupSchedule): void {
  const fail = (text: string): never => {
    throw new NodeOptionsError(`Cannot save backups: ${text}`);
  };
  if (directory === "") fail("`backups.directory` is empty; set it to a path");
  validateDirectory("backups.directory", directory);
  if (!(everyMs >= 1_000 && everyMs < Infinity)) fail(`\`backups.everyMs\` is ${everyMs}; it must be 1000 or more`);
  if (!(Number.isInteger(keep) && keep >= 1)) fail(`\`backups.keep\` is ${keep}; it must be a positive integer`);
}
