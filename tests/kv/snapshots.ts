/**
 * Snapshots of the key/value machine as bytes.
 *
 * @module
 */
import { KvMachine, type KvMachineOptions } from "../../kv/machine/machine.ts";

/** Concatenates chunks. */
export function joined(pieces: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}

/** Returns the whole state. */
export function snapshotOf(machine: KvMachine): Uint8Array {
  return joined([...machine.snapshot()]);
}

/** Restores a snapshot in chunks of these sizes, and overwrites each chunk after it was read. */
export function restore(machine: KvMachine, snapshot: Uint8Array, size = () => 1000): void {
  const restoring = machine.restoring();
  for (let at = 0; at < snapshot.length;) {
    const piece = snapshot.slice(at, at + Math.max(1, size()));
    at += piece.length;
    restoring.push(piece);
    piece.fill(0xff);
  }
  restoring.end();
}

/** Returns another machine with the state of a snapshot. */
export function restored(snapshot: Uint8Array, size?: () => number, options?: KvMachineOptions): KvMachine {
  const machine = new KvMachine(options);
  restore(machine, snapshot, size);
  return machine;
}
