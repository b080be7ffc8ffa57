/**
 * The keys of a compact snapshot. Each is given by the number of UTF-8 bytes that it shares with the key before it, and
 * by its remaining bytes. `snapshot.ts` describes the format.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import { maxKeyBytes } from "../limits.ts";
import { emptyHash, hashUnit } from "../values.ts";
import type { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { crc32OfRange } from "../../raft/common/encoding/checksums.ts";
import { ShapeError, utf8Bytes } from "../../raft/common/encoding/fields.ts";
import { decodeLatin1 } from "../../raft/common/encoding/latin1.ts";
import { writeUtf8 } from "../../raft/common/encoding/utf8.ts";
import { decodeUtf8 } from "../../raft/common/encoding/utf8_text.ts";

/** Writes the keys of one snapshot, in their order. */
export class KeyEncoder {
  /** The last key is at the start of this buffer. */
  #key = new Uint8Array(maxKeyBytes);
  #length = 0;
  #isAscii = true;
  #spare = new Uint8Array(maxKeyBytes);

  /** Writes the two items of a key. */
  write(writer: CborWriter, key: string): void {
    const previous = this.#key;
    const next = this.#spare;
    // On Deno, native code is faster only for keys of several hundred characters.
    let allUnits = 0;
    for (let at = 0; at < key.length; at++) {
      const unit = key.charCodeAt(at);
      allUnits |= unit;
      next[at] = unit;
    }
    this.#isAscii = allUnits < 0x80;
    const length = this.#isAscii ? key.length : writeUtf8(key, next);
    const maxShared = Math.min(length, this.#length);
    let shared = 0;
    while (shared < maxShared && next[shared] === previous[shared]) shared++;
    writer.integer(shared);
    writer.encodedString("bytes", next, shared, length);
    this.#key = next;
    this.#length = length;
    this.#spare = previous;
  }

  /** Returns the size and the CRC-32 of the id with which the last key ends. They come from the key's bytes. */
  measureEnd(id: string): { readonly bytes: number; readonly hash: number } {
    const bytes = this.#isAscii ? id.length : utf8Bytes(id);
    return { bytes, hash: crc32OfRange(this.#key, this.#length - bytes, this.#length) | 0 };
  }
}

/** Reads the keys of one snapshot, in their order. Throws a {@link ShapeError} at what no encoder writes. */
export class KeyDecoder {
  /** The last key is at the start of this buffer. */
  readonly #key = new Uint8Array(maxKeyBytes);
  #length = 0;
  /** How many bytes at the start of the last key are ASCII. */
  #asciiLength = 0;
  /** By their number, the hash of the first bytes of the last key. */
  readonly #hashes = new Int32Array(maxKeyBytes + 1).fill(emptyHash, 0, 1);
  #text = "";

  /** The `continueHash` of the last key, if that is ASCII. */
  get asciiHash(): number | undefined {
    return this.#asciiLength === this.#length ? this.#hashes[this.#length] : undefined;
  }

  /** Returns the key that has `shared` bytes of the last one, followed by a range of `source`. */
  next(shared: number, source: Uint8Array, start: number, end: number): string {
    const key = this.#key;
    const length = shared + end - start;
    const sharesMore = shared < this.#length && start < end && source[start] === key[shared];
    if (shared > this.#length || sharesMore) {
      throw new ShapeError(`a key does not share exactly ${shared} bytes with the one before it`);
    }
    if (length > maxKeyBytes) throw new ShapeError(`a key has ${length} bytes; the maximum is ${maxKeyBytes}`);
    const hashes = this.#hashes;
    let hash = hashes[shared] ?? 0;
    let allBits = 0;
    for (let from = start, at = shared; from < end; from++) {
      const byte = source[from] ?? 0;
      key[at++] = byte;
      allBits |= byte;
      hash = hashUnit(hash, byte);
      hashes[at] = hash;
    }
    let asciiLength = this.#asciiLength;
    if (asciiLength >= shared) asciiLength = allBits < 0x80 ? length : key.findIndex((byte) => byte >= 0x80);
    this.#length = length;
    this.#asciiLength = asciiLength;
    this.#text = asciiLength === length ? decodeLatin1(key, 0, length) : this.#decode(0, "a key");
    return this.#text;
  }

  /** Returns the text of the last `length` bytes of the last key. */
  end(length: number): string {
    if (length === 0 || length > this.#length) throw new ShapeError(`a key does not end with an id of ${length} bytes`);
    if (this.#asciiLength === this.#length) return this.#text.slice(-length);
    return this.#decode(this.#length - length, "the id of an index entry");
  }

  /** Returns the CRC-32 of the same bytes, as a signed integer. */
  hashOfEnd(length: number): number {
    return crc32OfRange(this.#key, this.#length - length, this.#length) | 0;
  }

  #decode(start: number, name: string): string {
    const bytes = this.#key.subarray(start, this.#length);
    if (!isUtf8(bytes)) throw new ShapeError(`${name} is not valid UTF-8`);
    return decodeUtf8(bytes);
  }
}
