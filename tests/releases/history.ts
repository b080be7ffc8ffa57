/**
 * Reads the files of a release from Git's history.
 *
 * @module
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as collections from "../../kv/collections/mod.ts";
import type { ReleaseModule } from "../support/last_release.ts";
import { commits } from "./releases.ts";

export const root: string = fileURLToPath(new URL("../..", import.meta.url));

/** Runs Git in `cwd`, and returns the lines that it prints. */
export function git(cwd: string, ...args: string[]): string[] {
  const output = execFileSync("git", ["-c", "core.quotePath=false", ...args], { cwd, encoding: "utf8", stdio: "pipe" });
  return output.split("\n").filter((line) => line !== "");
}

export function commitOf(release: string): string {
  const commit = commits[release];
  if (commit === undefined) throw new Error(`Cannot find the commit of ${release}: releases.json does not list it`);
  return commit;
}

export function hasHistory(release: string, repository: string = root): boolean {
  return spawnSync("git", ["cat-file", "-e", `${commitOf(release)}^{commit}`], { cwd: repository }).status === 0;
}

/** Returns a `Deno.test` that skips its test, and says why, if the history lacks the release. */
export function needingHistory(release: string): { test(name: string, fn: Deno.TestDefinition["fn"]): void } {
  const ignore = !hasHistory(release);
  const reason = `needs the commit of ${release}; use a Git clone, and if it is shallow, run: git fetch --unshallow`;
  return { test: (name, fn) => Deno.test(ignore ? `${name} (skipped: ${reason})` : name, { ignore }, fn) };
}

/** Makes the empty `directory` a clone that has only the `paths` of a commit. */
export function checkOut(repository: string, commit: string, paths: readonly string[], directory: string): void {
  git(directory, "clone", "--shared", "--no-checkout", "--config", "core.autocrlf=false", repository, ".");
  git(directory, "checkout", commit, "--", ...paths);
}

/** Checks out the library of a release below `parent`, and returns the URL of its folder, without a final slash. */
export function sourcesOf(release: string, parent: string): string {
  const directory = join(parent, `balsa-${release}`);
  mkdirSync(directory);
  checkOut(root, commitOf(release), ["mod.ts", "raft", "kv", "mapreduce"], directory);
  return pathToFileURL(directory).href;
}

/** Loads a release from 0.15.0 on, with its collections, to write old data in a simulation. Call it outside one. */
export async function importSources(release: string): Promise<ReleaseModule & typeof collections> {
  const parent = mkdtempSync(join(tmpdir(), "balsa-release-"));
  addEventListener("unload", () => rmSync(parent, { recursive: true }));
  const sources = sourcesOf(release, parent);
  // The release has its own class for a closed port, and would take the simulator's for silence.
  const { ConnectionRefusedError } = await import(`${sources}/raft/common/ports/network.ts`);
  Object.defineProperty(ConnectionRefusedError, Symbol.hasInstance, {
    value: (error?: Error) => error?.name === "ConnectionRefusedError",
  });
  return { ...await import(`${sources}/mod.ts`), ...await import(`${sources}/kv/collections/mod.ts`) };
}
