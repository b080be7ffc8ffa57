/**
 * Lets the snapshot of a nearly full state outrun the commands. A snapshot keeps the values that are overwritten before
 * it reaches them, and with one small slice for each turn of the event loop, that could be most of the state.
 *
 * @module
 */
import { CborWriter } from "../common/encoding/cbor_writer.ts";

/** The snapshot advances by this many bytes for each byte of changes. */
const bytesPerChangedByte = 16;
/** Encoding this much takes a few milliseconds. */
const maxSliceBytes = 2 * 2 ** 20;

/** Joins slices while they are behind `changedBytes`, the size of the changes since the snapshot began. */
export function* hurried(slices: Iterable<Uint8Array>, changedBytes: () => number): IterableIterator<Uint8Array> {
  const joined = new CborWriter();
  let doneBytes = 0;
  for (const slice of slices) {
    joined.raw(slice);
    doneBytes += slice.length;
    if (doneBytes < bytesPerChangedByte * changedBytes() && joined.length < maxSliceBytes) continue;
    yield joined.view();
    joined.reset();
  }
  if (joined.length > 0) yield joined.view();
}
