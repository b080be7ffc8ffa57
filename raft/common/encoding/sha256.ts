/**
 * SHA-256 (FIPS 180-4) and its HMAC (RFC 2104), for the short inputs of access tokens. A client must not load
 * `node:crypto` for them (see `platform/builtins.ts`), and Web Crypto is asynchronous.
 *
 * @module
 */

const blockBytes = 64;
const digestBytes = 32;

// deno-fmt-ignore
const initialState = Int32Array.of(
  0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
);

// deno-fmt-ignore
const roundConstants = Int32Array.of(
  0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
  0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
  0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
  0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
  0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
  0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
  0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
  0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
);

// Allocating these for each call would cost more than the hashing.
const state = new Int32Array(8);
const schedule = new Int32Array(64);

/** Returns the SHA-256 hash of the concatenated parts. */
export function sha256(...parts: readonly Uint8Array[]): Uint8Array {
  state.set(initialState);
  let length = 0;
  for (const part of parts) {
    for (let at = 0; at < part.length; at++) absorb(part[at] as number, length++);
  }
  const bits = 8 * length;
  absorb(0x80, length++);
  while (length % blockBytes !== blockBytes - 8) absorb(0, length++);
  schedule[14] = bits / 2 ** 32;
  schedule[15] = bits;
  compress();
  const digest = new Uint8Array(digestBytes);
  for (let at = 0; at < digestBytes; at++) digest[at] = (state[at >> 2] as number) >>> (24 - 8 * (at & 3));
  return digest;
}

/** Returns the HMAC-SHA256 of a message. The key has at most 64 bytes. */
export function hmacSha256(key: Uint8Array, message: Uint8Array): Uint8Array {
  return sha256(paddedKey(key, 0x5c), sha256(paddedKey(key, 0x36), message));
}

function paddedKey(key: Uint8Array, pad: number): Uint8Array {
  const block = new Uint8Array(blockBytes);
  block.set(key);
  for (let at = 0; at < blockBytes; at++) block[at] = (block[at] as number) ^ pad;
  return block;
}

/** Takes the byte at a position of the padded input. */
function absorb(byte: number, position: number): void {
  const at = position % blockBytes;
  schedule[at >> 2] = (schedule[at >> 2] as number) << 8 | byte;
  if (at === blockBytes - 1) compress();
}

function rotate(word: number, bits: number): number {
  return word >>> bits | word << (32 - bits);
}

/** Adds the block in the first 16 words of the schedule to the state. The names are those of the standard. */
function compress(): void {
  for (let t = 16; t < 64; t++) {
    const early = schedule[t - 15] as number;
    const late = schedule[t - 2] as number;
    const sigma0 = rotate(early, 7) ^ rotate(early, 18) ^ early >>> 3;
    const sigma1 = rotate(late, 17) ^ rotate(late, 19) ^ late >>> 10;
    schedule[t] = (schedule[t - 16] as number) + sigma0 + (schedule[t - 7] as number) + sigma1;
  }
  // Destructuring would use an iterator, which is slow for a typed array.
  let a = state[0] as number;
  let b = state[1] as number;
  let c = state[2] as number;
  let d = state[3] as number;
  let e = state[4] as number;
  let f = state[5] as number;
  let g = state[6] as number;
  let h = state[7] as number;
  for (let t = 0; t < 64; t++) {
    const sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    const sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    const choice = e & f ^ ~e & g;
    const majority = a & b ^ a & c ^ b & c;
    const t1 = h + sum1 + choice + (roundConstants[t] as number) + (schedule[t] as number) | 0;
    h = g;
    g = f;
    f = e;
    e = d + t1 | 0;
    d = c;
    c = b;
    b = a;
    a = t1 + sum0 + majority | 0;
  }
  const words = [a, b, c, d, e, f, g, h];
  for (let at = 0; at < words.length; at++) state[at] = (state[at] as number) + (words[at] as number);
}
