/** Frames an encoded item, which may be invalid. Independent of `frame.ts`, so that tests can compare the two. */
export function encodeFrame(item: Uint8Array): Uint8Array {
  const frame = new Uint8Array(4 + item.length);
  new DataView(frame.buffer).setUint32(0, item.length);
  frame.set(item, 4);
  return frame;
}
