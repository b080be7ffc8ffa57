/**
 * The last task of a job: moves the output file of each reduce task into one directory, and renames that directory to
 * its final name. If a reduce task was executed several times, the file comes from the attempt that completed first.
 *
 * The task is idempotent: any worker can restart it after any step, and several workers may execute it concurrently. So
 * if a file is not found, another execution may have moved it already, or the file may be lost. To tell these cases
 * apart, the task first tries all moves, and then checks that every file is in the destination directory.
 *
 * @module
 */
import { dirname } from "node:path";
import { JobError } from "../errors.ts";
import { outputName, reduceDirectory, resultDirectory, syncDirectory } from "../input/inputs.ts";
import type { TaskGrant } from "../protocol/protocol.ts";
import { messageOf } from "../../raft/common/errors/errors.ts";

/**
 * Resolves when the whole output is durable under its final name. Rejects with {@link JobError} if the output cannot be
 * published.
 */
export async function runPublishTask(grant: TaskGrant): Promise<void> {
  const { outputDirectory } = grant.settings;
  const names = grant.sources.map((_, reduce) => outputName(reduce));
  if (await firstMissing(outputDirectory, names) !== null) {
    try {
      await Deno.rename(await gatherOutputs(grant, names), outputDirectory);
    } catch (error) {
      // The error is harmless if another worker has published the output in the meantime.
      if (await firstMissing(outputDirectory, names) !== null) {
        throw new JobError(`Cannot publish the output as ${outputDirectory}: ${messageOf(error)}`, { cause: error });
      }
    }
  }
  // Sync the parent directory to make the rename durable. A sandboxed worker may lack permission to open the parent. In
  // that case, sync the renamed directory, which also commits the rename on journaling file systems.
  const parent = dirname(outputDirectory);
  syncDirectory(
    Deno.permissions.querySync({ name: "read", path: parent }).state === "granted" ? parent : outputDirectory,
  );
}

/** Moves all outputs into one directory, and returns its path. Rejects if any of them is missing afterwards. */
async function gatherOutputs(
  { settings: { workDirectory }, sources }: TaskGrant,
  names: readonly string[],
): Promise<string> {
  const result = resultDirectory(workDirectory);
  await Deno.mkdir(result, { recursive: true });
  for (const [reduce, attempt] of sources.entries()) {
    const name = outputName(reduce);
    try {
      await Deno.rename(`${reduceDirectory(workDirectory, reduce, attempt)}/${name}`, `${result}/${name}`);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  const missing = await firstMissing(result, names);
  if (missing !== null) throw new JobError(`${missing} is missing from ${workDirectory}; run the job again`);
  syncDirectory(result);
  return result;
}

/** Returns the first name that is missing from the directory, or null if all exist. */
async function firstMissing(directory: string, names: readonly string[]): Promise<string | null> {
  for (const name of names) {
    try {
      await Deno.stat(`${directory}/${name}`);
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return name;
      throw error;
    }
  }
  return null;
}
