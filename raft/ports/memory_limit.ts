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
 * `--allow-sys=systemMemoryInfo`, and reading `ulimit -d` requires `--allow-all`.
 */
export function processMemoryLimit(): number {
  const containerBytes = limitFrom({ name: "sys", kind: "systemMemoryInfo" }, () => process.constrainedMemory());
  const dataBytes = limitFrom({ name: "read" }, () => {
    return Number(/^Max data size +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1]);
  });
  return Math.min(containerBytes, dataBytes);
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
