/**
 * Makes the duration of a simulated sync depend on the bytes that it flushes.
 *
 * @module
 */
import type { SimulatedDisk } from "../../raft/testing/mod.ts";

/**
 * Asks `durationMsOf` before each sync of a file, and of a directory if `includesDirectories` is set. It receives the
 * number of bytes written since it was last asked. Replaces the disk's observer.
 */
export function throttleDisk(
  disk: SimulatedDisk,
  durationMsOf: (unsyncedBytes: number) => number,
  { includesDirectories = false } = {},
): void {
  let unsyncedBytes = 0;
  // Observers do not learn the size of a write, but each write passes through this method.
  const traceBytes = disk.traceBytes.bind(disk);
  disk.traceBytes = (bytes) => {
    unsyncedBytes += bytes.length;
    traceBytes(bytes);
  };
  // The disk draws the latency of a sync after it has called the observer.
  disk.observer = ({ operation, phase }) => {
    const isSync = operation === "sync" || (includesDirectories && operation === "syncDirectory");
    if (phase !== "before" || !isSync) return;
    const durationMs = durationMsOf(unsyncedBytes);
    unsyncedBytes = 0;
    disk.profile = { ...disk.profile, sync: { minMs: durationMs, maxMs: durationMs } };
  };
}
