/**
 * Provides npm 12, which by default runs no install scripts and refuses git URLs.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { arch } from "node:os";

/** Returns a `PATH` that begins with npm 12 and a Node that can run it. Both are kept in the cache of npx. */
export function pathWithNpm12(): string {
  // The package `node` would fetch this one in an install script.
  const packages = [`--package=node-linux-${arch()}@26`, "--package=npm@12"];
  const args = ["--yes", "--prefer-offline", "--loglevel=error", ...packages, "--call", "printenv PATH"];
  return execFileSync("npx", args, { encoding: "utf8" }).trim();
}
