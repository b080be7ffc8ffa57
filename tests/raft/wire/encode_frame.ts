/**
 * Wraps an encoded item, which may be invalid, in a frame. It does not use `frame.ts`, so that tests can compare the
 * two encodings.
 */
export function encodeFrame(item: Uint8Array): Uint8Array {
  const frame = new Uint8Array(4 + item.length);
  new DataView(frame.buffer).setUint32(0, item.length);
  frame.set(item, 4);
  return frame;
}
