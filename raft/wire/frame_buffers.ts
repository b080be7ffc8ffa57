/**
 * Reusable buffers for the large frames of all connections. A new buffer has to be zeroed, is in no cache, and brings
 * the next garbage collection closer.
 *
 * Invariant: **a buffer is idle only after its socket has released it** (`ReleasingSocket`). So it is never written while a
 * slow socket still holds it. A buffer that is never released, as after a close, is left to the garbage collector.
 *
 * @module
 */
import { defineThresholds } from "../common/hooks/thresholds.ts";

const thresholds = defineThresholds("frameBuffers", {
  /** Up to this size, a frame is cheaper from a `Pool`. */
  pooledBytes: { normal: 4 * 1024, tiny: 16 },
});

/** The size of the largest buffer. With {@link maxIdlePerSize}, the idle buffers take at most 1 MiB. */
export const maxReusedBytes = 256 * 1024;
const maxIdlePerSize = 2;

/** The idle buffers, by the binary logarithm of their size. */
const idle: Uint8Array[][] = [];

/** Whether frames of this size are worth a reusable buffer. */
export function isReusable(frameBytes: number): boolean {
  return frameBytes > thresholds.pooledBytes && frameBytes <= maxReusedBytes;
}

/** Copies a frame into a reusable buffer. Call `release` at most once, when nobody reads `copy` any more. */
export function lendCopy(frame: Uint8Array): { readonly copy: Uint8Array; readonly release: () => void } {
  const sizeBits = 32 - Math.clz32(frame.length - 1);
  idle[sizeBits] ??= [];
  const ofSize = idle[sizeBits];
  const buffer = ofSize.pop() ?? new Uint8Array(2 ** sizeBits);
  buffer.set(frame);
  return {
    copy: buffer.subarray(0, frame.length),
    release(): void {
      if (ofSize.length < maxIdlePerSize) ofSize.push(buffer);
    },
  };
}
