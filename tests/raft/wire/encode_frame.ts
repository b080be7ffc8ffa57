/**
 * Wraps an encoded item in a frame. The item may be invalid. This function does not use `frame.ts`, so that tests can
 * compare the two implementations.
 */
export function encodeFrame(item: Uint8Array): Uint8Array {
  const frame = new Uint8Array(4 + item.length);
  new DataView(frame.buffer).setUint32(0, item.length);
  frame.set(item, 4);
  return frame;
}
