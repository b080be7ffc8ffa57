/**
 * The difference between two Uint8Arrays of the same length, as `[offset, bytes, offset, bytes, …]`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { defineThresholds } from "../../common/hooks/thresholds.ts";

const thresholds = defineThresholds("bytePatch", {
  /** Minimum length of an array that gets a patch. Shorter arrays are written to the log whole. */
  minBytes: { normal: 256, tiny: 1 },
  /** Number of bytes that are compared natively at a time. */
  blockBytes: { normal: 4096, tiny: 2 },
});

/** Two changed ranges are joined if their gap is below this many bytes, which is about the overhead of a range. */
const minGap = 8;
/** A CBOR array holds at most 65,536 items, and each range takes two. */
const maxRanges = 30_000;

/** Returns the patch that turns `old` into `value`; null if a patch would not be much smaller than `value`. */
export function patchOf(old: Uint8Array, value: Uint8Array): (number | Uint8Array)[] | null {
  const { length } = value;
  const { minBytes, blockBytes } = thresholds;
  if (length !== old.length || length < minBytes) return null;
  const ranges: { readonly start: number; end: number }[] = [];
  let changed = 0;
  for (let block = 0; block < length; block += blockBytes) {
    const end = Math.min(length, block + blockBytes);
    if (Buffer.compare(old.subarray(block, end), value.subarray(block, end)) === 0) continue;
    for (let at = block; at < end; at++) {
      if (old[at] === value[at]) continue;
      const last = ranges.at(-1);
      if (last !== undefined && at - last.end < minGap) {
        changed += at + 1 - last.end;
        last.end = at + 1;
      } else {
        changed++;
        ranges.push({ start: at, end: at + 1 });
      }
    }
    if (2 * changed > length || ranges.length > maxRanges) return null;
  }
  return ranges.flatMap(({ start, end }) => [start, value.subarray(start, end)]);
}

/**
 * Applies a patch and returns a function that undoes it. If the patch is malformed or extends beyond `target`, changes
 * nothing and returns null.
 */
export function applyPatch(target: Uint8Array, patch: unknown): (() => void) | null {
  if (!Array.isArray(patch)) return null;
  const ranges: (readonly [start: number, bytes: Uint8Array, before: Uint8Array])[] = [];
  for (let at = 0; at < patch.length; at += 2) {
    const start = patch[at];
    const bytes = patch[at + 1];
    if (!Number.isInteger(start) || start < 0 || !(bytes instanceof Uint8Array)) return null;
    if (start + bytes.length > target.length) return null;
    ranges.push([start, bytes, target.slice(start, start + bytes.length)]);
  }
  for (const [start, bytes] of ranges) target.set(bytes, start);
  return () => ranges.forEach(([start, , before]) => target.set(before, start));
}
