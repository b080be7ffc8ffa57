/**
 * Reads what Linux reports about this process in `/proc` and `/sys`.
 *
 * @module
 */
import { readFileSync } from "node:fs";

/** Returns the text of a file in `/proc` or `/sys`, or "" if it is missing or forbidden. Deno needs `--allow-all`. */
export function readSystemFile(path: string): string {
  // Query the permission first, so that Deno does not prompt for it at the terminal.
  if ((globalThis.Deno?.permissions.querySync({ name: "read" }).state ?? "granted") !== "granted") return "";
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/**
 * Returns the lowest memory limit of this process's cgroup and its visible parents, in bytes; Infinity without any.
 * Node and Deno report no parent's limit, such as that of a systemd slice, and Deno also ignores `memory.high`.
 */
export function cgroupMemoryLimit(readText: (path: string) => string): number {
  const memberships = readText("/proc/self/cgroup");
  const v1Group = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(memberships)?.[1];
  const v2Group = /^0::(.*)$/m.exec(memberships)?.[1];
  const files = v1Group === undefined && v2Group !== undefined
    // Above `memory.high`, the kernel stalls the process instead of killing it.
    ? ancestry("/sys/fs/cgroup", v2Group).flatMap((group) => [`${group}/memory.max`, `${group}/memory.high`])
    : ancestry("/sys/fs/cgroup/memory", v1Group ?? "/").map((group) => `${group}/memory.limit_in_bytes`);
  // "No limit" is written as "max", or in version 1 as about 2^63.
  const limits = files.map((file) => Number(readText(file)));
  return Math.min(...limits.filter((bytes) => Number.isSafeInteger(bytes) && bytes > 0));
}

/** Returns the directories from `root` down to a group. A container may have only the root, which is its own group. */
function ancestry(root: string, group: string): string[] {
  const names = group.split("/").filter((name) => name !== "");
  return [root, ...names.map((_, at) => [root, ...names.slice(0, at + 1)].join("/"))];
}
