/**
 * Ends a period of writes at the end of a snapshot cycle. A period of a fixed length contains one snapshot more or less
 * by chance, and flatters a store that postpones its snapshot until the period is over.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";

const pollMs = 25;

/** Returns a name of each server's newest snapshot. */
export type NewestSnapshots = () => string[];

/** Finds the snapshots in one directory for each server. Their names match `pattern`, whose group is a rising number. */
export function snapshotsIn(directories: readonly string[], pattern: RegExp): NewestSnapshots {
  const newestIn = (directory: string): string => {
    const numbers = [...Deno.readDirSync(directory)].map(({ name }) => Number(pattern.exec(name)?.[1] ?? 0));
    return String(Math.max(...numbers));
  };
  return () => directories.map(newestIn);
}

/** Waits until every server has saved another snapshot. Returns false if that takes longer than `timeoutMs`. */
export async function untilNextSnapshots(newest: NewestSnapshots, timeoutMs: number): Promise<boolean> {
  const before = newest();
  const deadlineMs = performance.now() + timeoutMs;
  while (newest().some((name, server) => name === before[server])) {
    if (performance.now() >= deadlineMs) return false;
    await sleep(pollMs);
  }
  return true;
}
