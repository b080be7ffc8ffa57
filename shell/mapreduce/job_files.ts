/**
 * Finds and checks a job's module, inputs and output directory before any process starts.
 *
 * @module
 */
import { JobError } from "../../mapreduce/mod.ts";
import { examineInput, type InputFile, maxTextBytes } from "../../mapreduce/internal.ts";
import { globSync } from "node:fs";
import { basename, dirname, join, resolve, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { messageOf } from "../../raft/internal.ts";

/**
 * Expands glob patterns (`*`, `?`, `[…]`, `**`) into a list of files without duplicates. The matches of each pattern
 * are sorted by name.
 */
export function findInputs(patterns: readonly string[]): InputFile[] {
  // By real directory, so that two spellings of a path are one input. A link to a file is an input of its own, because
  // content-addressed stores link all files with equal content to one copy.
  const found = new Map<string, string>();
  for (const pattern of patterns) {
    // If a file has exactly this name, use that file, even if the name contains glob characters.
    const matches = isFile(pattern) ? [pattern] : globSync(pattern);
    const paths = matches.filter(isFile).sort();
    if (paths.length === 0) throw noFile(pattern, matches);
    for (const path of paths) {
      const realPath = join(Deno.realPathSync(dirname(path)), basename(path));
      if (!found.has(realPath)) found.set(realPath, path);
    }
  }
  return [...found.values()].map(examineInput);
}

function noFile(pattern: string, [match]: readonly string[]): JobError {
  if (match === undefined) {
    return new JobError(
      `Cannot find input: no file matches "${pattern}" in ${Deno.cwd()}; patterns such as 'books/*.txt' must be quoted`,
    );
  }
  const hint = isDirectory(match)
    ? `to select the files in a directory, write '${match.replace(/\/+$/, "")}/*'`
    : "it is not a regular file, or is a broken link";
  return new JobError(`Cannot find input: "${pattern}" matches no file, only ${match}; ${hint}`);
}

/** With more input files than this, workers may read the files' directories. */
const maxListedInputs = 64;

/** Windows limits a command line to 32,767 characters, and Linux an argument to 128 KiB. */
const maxListedBytes = Deno.build.os === "windows" ? 24_000 : 120_000;

/**
 * Returns the paths that workers must be allowed to read: the inputs, or their directories. While the list is too long
 * for a command line, its deepest directories are replaced by their parents.
 */
export function readablePaths(inputs: readonly string[]): string[] {
  // A path that contains a comma cannot appear in a permission list, so its directory is listed instead.
  const isListed = (path: string): boolean => inputs.length <= maxListedInputs && !path.includes(",");
  const depthOf = (path: string): number => resolve(path).split(sep).length;
  let paths = [...new Set(inputs.map((path) => isListed(path) ? path : dirname(path)))];
  while (new TextEncoder().encode(paths.join()).length > maxListedBytes) {
    const maxDepth = paths.reduce((max, path) => Math.max(max, depthOf(path)), 0);
    paths = [...new Set(paths.map((path) => depthOf(path) === maxDepth ? join(path, "..") : path))];
  }
  return paths;
}

/** Checks that each file fits in a single string. Returns the size of the largest file in bytes. */
export function checkTexts(files: readonly InputFile[]): number {
  let largest = 0;
  for (const { path, textBytes } of files) {
    if (textBytes > maxTextBytes) {
      throw new JobError(
        `Cannot read the input file ${path}: map gets each file as one string of at most ${maxTextBytes} bytes, but this ` +
          `file has ${textBytes}; split it into several files, or export mapLine instead of map`,
      );
    }
    largest = Math.max(largest, textBytes);
  }
  return largest;
}

/** Returns the URL of a job's module, which is given as a path or a URL. */
export function moduleUrl(module: string): string {
  if (/^https?:\/\//.test(module)) return module;
  const url = /^file:/.test(module) ? module : pathToFileURL(resolve(module)).href;
  if (!isFile(new URL(url))) {
    throw new JobError(`Cannot find the job ${module}: there is no such file; give --job a module with map and reduce`);
  }
  return url;
}

/** Splits each `NAME=VALUE`. */
export function readParameters(texts: readonly string[]): (readonly [string, string])[] {
  return texts.map((text) => {
    const equals = text.indexOf("=");
    if (equals >= 1) return [text.slice(0, equals), text.slice(equals + 1)] as const;
    throw new JobError(`Cannot read --parameter "${text}": write NAME=VALUE`);
  });
}

function isFile(path: string | URL): boolean {
  return statOf(path)?.isFile === true;
}

function isDirectory(path: string): boolean {
  return statOf(path)?.isDirectory === true;
}

function statOf(path: string | URL): Deno.FileInfo | null {
  try {
    return Deno.statSync(path);
  } catch {
    return null; // The path does not exist or is not accessible.
  }
}

/** Checks that the output directory does not exist or is empty. Returns its full path. */
export function checkOutput(output: string): string {
  const cannot = (problem: string): JobError => new JobError(`Cannot write output to ${output}: ${problem}`);
  const path = resolve(output);
  let names: readonly Deno.DirEntry[] | null;
  try {
    names = entriesOf(path);
    if (names === null) Deno.mkdirSync(dirname(path), { recursive: true });
  } catch (error) {
    throw cannot(`${messageOf(error)}; give --output a directory that does not exist yet`);
  }
  if (names === null) return path;
  if (names.length > 0) throw cannot("the directory is not empty; remove it, or give --output another one");
  const target = Deno.realPathSync(path);
  if (target !== Deno.realPathSync(".")) return target;
  throw cannot(
    "it is the current directory, which the output would replace; give --output another directory, such as ./out",
  );
}

/**
 * Creates the work directory, which must not exist yet. Its name is derived from the output directory's name, so a
 * second concurrent run with the same output fails here.
 *
 * A finished job publishes its output by renaming a directory to the output path. This function tests the rename with
 * an empty directory, so that a problem is found before the job runs.
 */
export function makeWorkDirectory(path: string, outputDirectory: string): void {
  try {
    Deno.mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    throw new JobError(
      error instanceof Deno.errors.AlreadyExists
        ? `Cannot run the job: its work directory ${path} exists; another run is using it, or an earlier run was killed and left ` +
          "it behind: remove it, or give --output another directory"
        : `Cannot run the job: cannot create its work directory next to the output directory: ${
          messageOf(error)
        }; give --output a directory ` +
          "that can be created",
    );
  }
  const outputExists = entriesOf(outputDirectory) !== null;
  const trial = `${path}/trial`;
  try {
    Deno.mkdirSync(trial);
    Deno.renameSync(trial, outputDirectory);
    if (!outputExists) Deno.removeSync(outputDirectory);
  } catch (error) {
    Deno.removeSync(path, { recursive: true });
    throw new JobError(
      `Cannot write output to ${outputDirectory}: the output is written elsewhere and renamed when it is complete, ` +
        `but that rename fails here: ${
          messageOf(error)
        }; if the output directory is a mount point, give --output a directory in it, such as ` +
        `${outputDirectory}/out`,
    );
  }
}

/** Returns whether the directory contains output. */
export function hasOutput(output: string): boolean {
  try {
    return (entriesOf(output) ?? []).length > 0;
  } catch {
    return false; // Not readable, or not a directory: nothing was published.
  }
}

/** Returns a directory's entries; null if it does not exist. */
function entriesOf(path: string): readonly Deno.DirEntry[] | null {
  try {
    return [...Deno.readDirSync(path)];
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return null;
    throw error;
  }
}
