/**
 * The seeded writes of the model test, which are the same on every runtime.
 *
 * @module
 */
import type { Value } from "../../../mod.ts";
import type { SeededRandom } from "../../../raft/testing/seeded_random.ts";

/** A put, or a delete if the value is null. */
export type Write = readonly [key: string, value: Value | null];

/** Engines store and encode a string differently according to its widest character. */
const alphabets = [
  "plain ASCII, 0123456789",
  "àéîõü ßÿñ café",
  "Заказ доставлен вовремя, ",
  "Καλημέρα κόσμε",
  "שלום مرحبا",
  "नमस्ते สวัสดี",
  "注文は届きました。배송",
  "😀🌍𝄞𠮷",
  // The limits of each UTF-8 length, and characters that decoders treat specially.
  "\0\x7f\x80\u07ff\u0800\ud7ff\ue000\ufeff\ufffd\uffff\u{10000}\u{10ffff}",
].map((alphabet) => [...alphabet]);

/** Mostly below a thousand, and often beside a power of two, where encoders and the store change their method. */
function lengthOf(random: SeededRandom): number {
  const scale = 2 ** random.integer(random.chance(0.05) ? 15 : 11);
  return random.chance(0.3) ? scale - 1 + random.integer(3) : random.integer(scale);
}

function textOf(random: SeededRandom, length: number): string {
  const main = random.pick(alphabets);
  const other = random.pick(alphabets);
  const otherShare = random.pick([0, 0.01, 0.5]);
  return Array.from({ length }, () => random.pick(random.chance(otherShare) ? other : main)).join("");
}

function valueOf(random: SeededRandom, length: number): Value {
  return random.chance(0.2) ? Uint8Array.from({ length }, () => random.integer(256)) : textOf(random, length);
}

function keyOf(index: number): string {
  const alphabet = alphabets[index % alphabets.length] ?? [];
  return `${alphabet.slice(1, 2 + index % 11).join("")}/${index}`;
}

/** Creates `keyCount` keys. Most values are short, to save time. */
export function filling(random: SeededRandom, keyCount: number): Write[] {
  return Array.from({ length: keyCount }, (_, index) => {
    const length = random.chance(0.05) ? lengthOf(random) : random.integer(16);
    return [keyOf(index), valueOf(random, length)];
  });
}

/** Overwrites, creates and deletes about 2,000 distinct keys. */
export function changes(random: SeededRandom, keyCount: number): Write[] {
  const keys = new Set(Array.from({ length: 2_000 }, () => keyOf(random.integer(keyCount + 500))));
  return [...keys].map((key) => [key, random.chance(0.1) ? null : valueOf(random, lengthOf(random))]);
}
