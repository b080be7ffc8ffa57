/**
 * Finds out how many more file descriptors this process may open (`ulimit -n`). Sockets and files both use them.
 *
 * No runtime has a call for this. Linux reports the limit in `/proc`, which Deno can read only with all permissions. If
 * `/proc` cannot be read, this module counts the free descriptors by opening a directory repeatedly, and caches the
 * count. That detects only a low limit.
 *
 * @module
 */
import { closeSync, openSync, readdirSync, readFileSync } from "node:fs";
import process from "node:process";

/**
 * Counting opens at most this many descriptors. If all of them can be opened, the process is assumed to have no limit.
 * This finds the usual low limits, 256 and 1,024. Opening more would slow down each start, and a few nodes could fill
 * the file table that all programs share on macOS.
 */
const maxProbed = 1_024;

/** The result of the last count. `isAll` is false if counting stopped before the descriptors ran out. */
let probed = { count: 0, isAll: false };

/**
 * Returns the number of free descriptors, or Infinity if it is unknown. Counting may stop at `enough`, so a result of
 * `enough` or more is only a lower bound. `directory` is any directory that the process may read.
 */
export function freeDescriptors(directory: string, enough: number): number {
  // Windows has no such limit for files and sockets.
  if (process.platform === "win32") return Infinity;
  const reported = reportedByLinux();
  if (reported !== null) return reported;
  if (!probed.isAll && probed.count < enough) probed = probe(directory, enough);
  return probed.count;
}

function reportedByLinux(): number | null {
  // Query the permission first, so that Deno does not prompt for it at the terminal.
  if (globalThis.Deno?.permissions.querySync({ name: "read" }).state === "prompt") return null;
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
function probe(directory: string, enough: number): typeof probed {
  const opened: number[] = [];
  try {
    while (opened.length < Math.min(enough, maxProbed)) opened.push(openSync(directory, "r"));
    return { count: opened.length < enough ? Infinity : enough, isAll: false };
  } catch (error) {
    return { count: isOutOfDescriptors(error) ? opened.length : Infinity, isAll: true };
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}

/** Whether a call has failed because the process or the system has no free descriptor. */
export function isOutOfDescriptors(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return ("code" in error && (error.code === "EMFILE" || error.code === "ENFILE")) ||
    /too many open files/i.test(error.message);
}
