/**
 * Backups through standard input and output, which the file name `-` selects.
 *
 * Both directions go through a temporary file. So a save can be retried and checked before its first byte leaves, a slow
 * reader holds nothing in the cluster, and a restore checks the whole stream before it changes anything. The file is
 * deleted while it is open, so that it disappears however the process ends.
 *
 * @module
 */
import { open } from "node:fs/promises";
import { messageOf } from "../../raft/internal.ts";
import { BackupError, backupIn, type HeldBackup, holdBackup } from "../../raft/internal_node.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";

/** Returns what messages call the backup that is read from `file`. */
export function inputName(file: string): string {
  return file === "-" ? "standard input" : file;
}

/** Opens and checks the backup in a file, or on standard input. */
export async function openInput(file: string): Promise<HeldBackup> {
  if (file !== "-") return await holdBackup(file);
  if (Deno.stdin.isTerminal()) throw new UsageError("Cannot read a backup from a terminal: use a pipe, or name a file");
  const copy = await withTemporaryPath((path) => open(path, "w+"));
  for await (const bytes of Deno.stdin.readable) await copy.appendFile(bytes).catch(noTemporaryFile);
  return await backupIn(copy, inputName(file));
}

/** Calls `save` with a temporary path. Returns its result, and the backup for {@link writeToOutput}. */
export async function saveTemporarily<Result>(
  save: (path: string) => Promise<Result>,
): Promise<[result: Result, backup: Deno.FsFile]> {
  if (Deno.stdout.isTerminal()) throw new UsageError("Cannot write a backup to a terminal: use a pipe, or name a file");
  return await withTemporaryPath(async (path) => {
    const result = await save(path).catch((error) => {
      throw error instanceof BackupError ? new CommandFailed(error.message.replace(path, "the backup")) : error;
    });
    return [result, await Deno.open(path)];
  });
}

/** Copies a backup to standard output, and closes it. Unlike other output, it fails if the reader leaves early. */
export async function writeToOutput(backup: Deno.FsFile): Promise<void> {
  await backup.readable.pipeTo(Deno.stdout.writable, { preventClose: true }).catch((error) => {
    throw new CommandFailed(`Cannot write the backup to standard output: ${messageOf(error)}; the copy is incomplete`);
  });
}

/** Calls `use` with a path in a directory that only this user can read, and then deletes that directory. */
async function withTemporaryPath<Result>(use: (path: string) => Promise<Result>): Promise<Result> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-" }).catch(noTemporaryFile);
  return await use(`${directory}/backup`).finally(() => Deno.remove(directory, { recursive: true }));
}

function noTemporaryFile(error: unknown): never {
  throw new CommandFailed(`Cannot keep a temporary copy of the backup: ${messageOf(error)}; set TMPDIR to a directory`);
}
