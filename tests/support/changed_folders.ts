/**
 * Selects the tests for `deno task test --changed`. Deno's own flag follows imports, and nearly every test imports
 * nearly every module.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname } from "node:path/posix";
import { isTestFile, testFilesIn } from "./test_files.ts";

export interface ChangedTests {
  /** Folders below `tests/`, of which none contains another, and test files that are directly in `tests/`. */
  readonly paths: readonly string[];
  /** The edited files that none of them mirrors. */
  readonly unmirrored: readonly string[];
}

function git(...args: string[]): string[] {
  return execFileSync("git", args, { encoding: "utf8", stdio: "pipe" }).split("\0").filter((path) => path !== "");
}

/** Returns the nearest folder with tests that mirrors `file`, or null if that would be all of `tests/`. */
function mirrorOf(file: string): string | null {
  if (dirname(file) === "tests") return isTestFile(file) && existsSync(file) ? file : null;
  const mirrored = file.startsWith("tests/") ? file : `tests/${file}`;
  for (let folder = dirname(mirrored); folder !== "tests"; folder = dirname(folder)) {
    if (existsSync(folder) && testFilesIn(folder).length > 0) return folder;
  }
  return null;
}

/** Compares the working tree, with its untracked files, to the point at which `HEAD` has left `revision`. */
export function changedTests(revision: string): ChangedTests {
  const edited = [
    ...git("diff", "-z", "--name-only", "--no-renames", "--relative", "--merge-base", revision, "--"),
    ...git("ls-files", "-z", "--others", "--exclude-standard"),
  ];
  const mirrors = [...new Set(edited.flatMap((file) => mirrorOf(file) ?? []))].sort();
  return {
    paths: mirrors.filter((path) => !mirrors.some((other) => path.startsWith(`${other}/`))),
    unmirrored: edited.filter((file) => mirrorOf(file) === null),
  };
}
