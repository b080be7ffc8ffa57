/**
 * Finds processes that a test has left behind.
 *
 * @module
 */

/** Returns the pid and command line of each process whose command line contains `text`. Linux only. */
export function processesWith(text: string): string[] {
  const found: string[] = [];
  for (const { name } of Deno.readDirSync("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    try {
      const line = Deno.readTextFileSync(`/proc/${name}/cmdline`).replaceAll("\0", " ");
      if (line.includes(text)) found.push(`${name} ${line}`);
    } catch { /* The process has exited in the meantime. */ }
  }
  return found;
}
