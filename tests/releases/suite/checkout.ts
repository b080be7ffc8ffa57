/**
 * Combines the tests of a release with the source of the working tree.
 *
 * @module
 */
import { cpSync, existsSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { checkOut, git } from "../history.ts";

/** Tests run the guides and the examples, so these are also taken from the release. */
const releasedPaths = ["tests", "docs", "examples", "README.md"];

/**
 * Puts a re-export at the old path of each internal module that has moved, so that the tests that import it still run.
 * Moving an entry point is a break, which those tests must show.
 */
function mapMovedModules(commit: string, directory: string): void {
  const { exports = {} } = JSON.parse(git(directory, "show", `${commit}:deno.json`).join(""));
  const entryPoints = Object.values(exports);
  for (const line of git(directory, "diff", "--cached", "--find-renames", "--diff-filter=R", "--name-status", commit)) {
    const [, from = "", to = ""] = line.split("\t");
    if (!from.endsWith(".ts") || entryPoints.includes(`./${from}`)) continue;
    const specifier = `./${posix.relative(posix.dirname(from), to)}`;
    Deno.mkdirSync(dirname(join(directory, from)), { recursive: true });
    Deno.writeTextFileSync(join(directory, from), `export * from "${specifier}";\n`);
  }
}

/** Fills the empty `directory`. */
export function checkOutReleasedTests(repository: string, commit: string, directory: string): void {
  checkOut(repository, commit, releasedPaths, directory);
  const exclusions = releasedPaths.map((path) => `:!${path}`);
  for (const path of git(repository, "ls-files", "--cached", "--others", "--exclude-standard", "--", ...exclusions)) {
    if (existsSync(join(repository, path))) cpSync(join(repository, path), join(directory, path), { recursive: true });
  }
  git(directory, "add", "--all");
  mapMovedModules(commit, directory);
  // Some tests clone their repository, or list its files.
  git(directory, "add", "--all");
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
  git(directory, ...author, "commit", "--quiet", "--allow-empty", "--no-verify", "--no-gpg-sign", "--message=Combine");
}
