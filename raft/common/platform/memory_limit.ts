/**
 * The limit that the operating system puts on the memory of this process.
 *
 * @module
 */
import { readFileSync } from "node:fs";
import process from "node:process";

/**
 * Returns the container's memory limit (cgroup v1 or v2) or `ulimit -d`, whichever is lower, in bytes. A limit that is
 * not set or cannot be read counts as Infinity. On Deno, reading the container's limit requires
 * `--allow-sys=systemMemoryInfo`, and reading `ulimit -d` or a limit of cgroup v1 requires `--allow-all`.
 */
export function processMemoryLimit(readText = (path: string): string => readFileSync(path, "utf8")): number {
  const containerBytes = limitFrom({ name: "sys", kind: "systemMemoryInfo" }, () => process.constrainedMemory());
  const dataBytes = limitFrom({ name: "read" }, () => {
    return Number(/^Max data size +(\d+)/m.exec(readText("/proc/self/limits"))?.[1]);
  });
  // With cgroup v1, Deno looks for the container's group under its path on the host, but it is mounted at the root.
  const rootBytes = limitFrom({ name: "read" }, () => {
    const bytes = Number(readText("/sys/fs/cgroup/memory/memory.limit_in_bytes"));
    // "No limit" is written as about 2^63.
    return Number.isSafeInteger(bytes) ? bytes : 0;
  });
  return Math.min(containerBytes, rootBytes, dataBytes);
}

function limitFrom(
  permission: { readonly name: "read" } | { readonly name: "sys"; readonly kind: "systemMemoryInfo" },
  read: () => number,
): number {
  // Query the permission first, so that Deno does not prompt for it at the terminal.
  if ((globalThis.Deno?.permissions.querySync(permission).state ?? "granted") !== "granted") return Infinity;
  try {
    const bytes = read();
    return bytes > 0 ? bytes : Infinity;
  } catch {
    // This system or runtime does not report the limit.
    return Infinity;
  }
}
