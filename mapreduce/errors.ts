/**
 * The errors of MapReduce.
 *
 * @module
 */

/** Thrown when a job is invalid or has failed. The message says why, and what to change. */
export class JobError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "JobError";
}

/** Creates the error for an invalid argument. */
export const invalidArgument = (message: string): JobError => new JobError(message);

/** A job's code is blocking its thread. The thread can be stopped only by exiting the process. */
export class StuckError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "StuckError";
}

/** No coordinator answered in time. */
export class CoordinatorUnreachableError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "CoordinatorUnreachableError";
}

/** The output of a finished map task is missing or damaged; the map task must be executed again. */
export class MissingRunError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "MissingRunError";
  /** The file's path. */
  readonly path: string;

  /** Called by the reader of the file. */
  constructor(path: string, problem: string) {
    super(`Cannot read the intermediate file ${path}: ${problem}`);
    this.path = path;
  }
}

/** The URL prefix of Balsa's own modules. */
const ownModules = new URL("../", import.meta.url).href;
/** The URL prefix of the sample jobs. In stack traces, they count as the user's code, not as Balsa's. */
const sampleJobs = new URL("./samples/", import.meta.url).href;

/**
 * Formats a value that a job's code has thrown. For an error, returns the stack trace without the trailing frames, in
 * which Balsa called the job. For a {@link JobError}, returns only the message.
 */
export function errorText(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { message, name, stack = `${name}: ${message}` } = error;
  if (error instanceof JobError) return message;
  const lines = accessHint(stack).split("\n");
  const isOwn = (line: string): boolean => line.includes(ownModules) && !line.includes(sampleJobs);
  // Find the last frame of the job's code. Frames of the runtime ("ext:deno_fs") contain no "://", so they are skipped.
  const last = lines.findLastIndex((line) => /^ +at .*:\/\//.test(line) && !isOwn(line));
  return lines.slice(0, last < 0 ? undefined : last + 1).join("\n");
}

/** Rewrites Deno's hint about a missing permission, so that it names the flags of `balsa mapreduce`. */
export function accessHint(text: string): string {
  return text
    .replace(/run again with the --allow-read flag/, "run again with --read for that path or a parent directory")
    .replace(/run again with the --allow-write flag/, 'run "balsa mapreduce worker" with --write for that path')
    .replace(/run again with the --allow-\w+ flag/, "but jobs cannot be granted this permission");
}
