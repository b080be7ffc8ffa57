/**
 * Paths in the user's home directory.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { permittedVariable } from "../../raft/internal.ts";

/** Expands a leading `~/`, as a system's shell would. A path that exists in a folder named `~` stays as it is. */
export function expandHome(path: string): string {
  if (!path.startsWith("~/") || existsSync(path)) return path;
  const home = permittedVariable("HOME") ?? permittedVariable("USERPROFILE");
  return home === undefined ? path : home + path.slice(1);
}
