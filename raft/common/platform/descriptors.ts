/**
 * Finds out how many more file descriptors this process may open (`ulimit -n`). Sockets and files both use them.
 *
 * No runtime has a call for this. Linux reports the limit in `/proc`, which Deno can read only with all permissions. If
 * `/proc` cannot be read, this module counts the free descriptors by opening a directory repeatedly. That detects a
 * limit only once it is near, so a caller must ask again as it uses up descriptors.
 *
 * @module
 */
import { closeSync, openSync, readdirSync, readFileSync } from "node:fs";
import process from "node:process";
import { isOutOfDescriptors } from "../ports/network.ts";

/**
 * Counting opens at most this many descriptors. If all of them can be opened, the number is unknown. This finds the
 * usual low limits, 256 and 1,024, at once. Opening more would slow down each start, and a few nodes could fill
 * the file table that all programs share on macOS.
 */
const maxProbed = 1_024;

/**
 * Returns the number of free descriptors, or Infinity if it is unknown. Counting may stop at `enough`, so a result of
 * `enough` or more is only a lower bound. `directory` is any directory that the process may read.
 */
export function freeDescriptors(directory: string, enough: number): number {
  // Windows has no such limit for files and sockets.
  if (process.platform === "win32") return Infinity;
  return reportedByLinux() ?? probe(directory, enough);
}

function reportedByLinux(): number | null {
  // Query the permission first, so that Deno does not prompt for it at the terminal.
  if ((globalThis.Deno?.permissions.querySync({ name: "read" }).state ?? "granted") !== "granted") return null;
  try {
    const [, limit] = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
    return limit === undefined ? null : Number(limit) - readdirSync("/proc/self/fd").length;
  } catch {
    return null;
  }
}

/**
 * Counts free descriptors by opening up to `enough` of them. Counting may briefly use up all descriptors, so it is
 * synchronous: no other code can run and fail for lack of a descriptor.
 */
function probe(directory: string, enough: number): number {
  const opened: number[] = [];
  try {
    while (opened.length < Math.min(enough, maxProbed)) opened.push(openSync(directory, "r"));
    return opened.length < enough ? Infinity : enough;
  } catch (error) {
    return isOutOfDescriptors(error) ? opened.length : Infinity;
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}
