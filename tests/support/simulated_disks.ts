/**
 * Helpers for tests on a simulated disk.
 *
 * @module
 */
import { defaultDiskProfile, type DiskProfile, type SimulatedDisk } from "../../raft/testing/simulated_disk.ts";

/** A disk without latency. */
export const instantDiskProfile: DiskProfile = { ...defaultDiskProfile, sync: { minMs: 0, maxMs: 0 } };

/** Flips one bit of a file (bit rot). Throws if the file or the byte does not exist. */
export function flipBit(disk: SimulatedDisk, directory: string, name: string, offset: number, bit: number): void {
  const bytes = disk.bytes(directory, name);
  const old = bytes[offset];
  if (old === undefined) {
    throw new RangeError(`Cannot flip a bit at offset ${offset} of ${name}: the file has ${bytes.length} bytes`);
  }
  bytes[offset] = old ^ (1 << bit);
  disk.overwrite(directory, name, bytes);
}
