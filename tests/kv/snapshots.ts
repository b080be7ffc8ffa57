/**
 * Snapshots of the key/value machine as bytes.
 *
 * @module
 */
import { KvMachine, type KvMachineOptions } from "../../kv/machine/machine.ts";

/** Concatenates chunks. */
export function joined(chunks: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  return bytes;
}

/** Returns a snapshot of the machine as one byte array. */
export function snapshotOf(machine: KvMachine): Uint8Array {
  return joined(Array.from(machine.snapshot(), (slice) => slice.slice()));
}

/**
 * Restores a snapshot in chunks, and calls `size` to get the size of each chunk. Overwrites each chunk after it was
 * read, to detect a reader that keeps a reference to the chunk.
 */
export function restore(machine: KvMachine, snapshot: Uint8Array, size = () => 1000): void {
  const restoring = machine.restoring();
  for (let at = 0; at < snapshot.length;) {
    const chunk = snapshot.slice(at, at + Math.max(1, size()));
    at += chunk.length;
    restoring.push(chunk);
    chunk.fill(0xff);
  }
  restoring.end();
}

/** Returns a new machine that is restored from a snapshot. */
export function restored(snapshot: Uint8Array, size?: () => number, options?: KvMachineOptions): KvMachine {
  const machine = new KvMachine(options);
  restore(machine, snapshot, size);
  return machine;
}
