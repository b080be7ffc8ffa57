/**
 * Long commands that a node has received, and their checksums. A command is part of a request, of a message to each
 * follower and of a record on disk, and a value is part of it. Each of these has a CRC-32, but the node reads the bytes
 * for only the first one. It remembers the checksum of the command's *middle*, and joins it with those of the ends.
 *
 * So a bit that flips in memory after the command has arrived fails the later checksums, instead of being sealed by them.
 * For the same reason, {@link crc32OfKept} cannot verify bytes again.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { defineThresholds } from "../hooks/thresholds.ts";
import { crc32, crc32Shift, joinShiftedCrc32 } from "./checksums.ts";

const thresholds = defineThresholds("keptBytes", {
  /** For fewer bytes, joining checksums costs more than computing them. */
  minBytes: { normal: 16 * 1024, tiny: 48 },
  /** The size of each end. It usually covers what precedes or follows the value of a put. */
  endBytes: { normal: 512, tiny: 16 },
});

/** A range of a buffer, with its checksum and the {@link crc32Shift} of its length. */
type Middle = Readonly<Record<"start" | "end" | "checksum" | "shift", number>>;

const middles = new WeakMap<ArrayBufferLike, Middle>();

/** Returns a buffer that is not zeroed, which saves a pass over it. The caller must overwrite all that it exposes. */
export function uninitializedBytes(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafeSlow(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/** Whether {@link keep} has an effect. */
export function isWorthKeeping(bytes: Uint8Array): boolean {
  return bytes.length >= thresholds.minBytes;
}

/** Remembers the checksum of long bytes, instead of any other in their buffer. They must never change afterwards. */
export function keep(bytes: Uint8Array): void {
  if (!isWorthKeeping(bytes)) return;
  const middle = bytes.subarray(thresholds.endBytes, bytes.length - thresholds.endBytes);
  const { buffer, byteOffset: start, length } = middle;
  middles.set(buffer, { start, end: start + length, checksum: crc32(middle), shift: crc32Shift(length) });
}

/** Like {@link crc32}, but it does not read the middle of bytes that were passed to {@link keep}. */
export function crc32OfKept(bytes: Uint8Array, previous = 0): number {
  const middle = isWorthKeeping(bytes) ? middles.get(bytes.buffer) : undefined;
  if (middle === undefined) return crc32(bytes, previous);
  const start = middle.start - bytes.byteOffset;
  const end = middle.end - bytes.byteOffset;
  if (start < 0 || end > bytes.length) return crc32(bytes, previous);
  const head = crc32(bytes.subarray(0, start), previous);
  return crc32(bytes.subarray(end), joinShiftedCrc32(head, middle.checksum, middle.shift));
}
