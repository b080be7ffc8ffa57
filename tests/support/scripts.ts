/**
 * Text in many scripts.
 *
 * @module
 */
import { Buffer } from "node:buffer";

/** Characters of one to four bytes, the ends of each range, and those that a decoder might drop or replace. */
export const scripts = [
  "plain ASCII",
  "Zoë – 5 €",
  "Grüße, ça va",
  "Привет",
  "مرحبا",
  "नमस्ते",
  "你好，世界",
  "😀👩‍👩‍👧",
  "\ufeffmark",
  "\0\x7f\x80\u07ff\u0800\ud7ff\ue000\ufffd\uffff\u{10000}\u{10ffff}",
];

/** Returns text of exactly `bytes` in UTF-8: as many copies of `sample` as fit, and then dots. */
export function textOfBytes(sample: string, bytes: number): string {
  const sampleBytes = Buffer.byteLength(sample);
  return sample.repeat(Math.floor(bytes / sampleBytes)) + ".".repeat(bytes % sampleBytes);
}
