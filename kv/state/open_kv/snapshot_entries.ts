/**
 * Streams the entries of a table's snapshot, for exports. `snapshot.ts` describes the format. Clients load this file, so
 * it does not import the table.
 *
 * @module
 */
import type { TableEntry } from "./entry.ts";
import { encodings, type Mutation, mutationTypes } from "./messages.ts";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { integerFrom, ShapeError } from "../../../raft/common/encoding/fields.ts";
import { decodeLatin1 } from "../../../raft/common/encoding/latin1.ts";
import { FrameReader } from "../../../raft/common/encoding/snapshot_frames.ts";

/** The number of items that an entry has in a frame. */
export const fieldsPerEntry = 5;

/** A key that was written through `Deno.openKv`, with its value. */
export interface OpenKvEntry {
  /** The key as Deno encodes it, one character for each byte. */
  readonly key: string;
  /** The value's bytes. */
  readonly data: Uint8Array;
  /**
   * The format of `data`. "v8" is any V8-serialized value, "le64" is the number in a `Deno.KvU64`, and "bytes" is a raw
   * `Uint8Array`.
   */
  readonly encoding: "v8" | "le64" | "bytes";
  /** The key's expiry time in milliseconds since the Unix epoch, or 0 if the key never expires. */
  readonly expiresAtMs: number;
}

/** Returns a reader that streams the entries of a table snapshot to `onEntry`, without building a table. */
export function openKvEntryReader(onEntry: (entry: OpenKvEntry) => void): FrameReader {
  const names = Object.fromEntries(Object.entries(encodings).map(([name, number]) => [number, name]));
  return new FrameReader((item) => {
    if (!Array.isArray(item)) return; // The last frame.
    for (const [key, { data, encoding, expiresAtMs }] of entriesOf(item)) {
      onEntry({ key, data: data.slice(), encoding: names[encoding] as keyof typeof encodings, expiresAtMs });
    }
  });
}

/** Yields the entries of a frame. Their values are valid as long as the frame. */
export function* entriesOf(item: readonly CborValue[]): Generator<[key: string, entry: TableEntry]> {
  for (let at = 0; at < item.length; at += fieldsPerEntry) {
    const [key, data, encoding, version, expiresAtMs] = item.slice(at, at + fieldsPerEntry);
    if (!(key instanceof Uint8Array && data instanceof Uint8Array)) {
      throw new ShapeError("a key and its value must be bytes");
    }
    yield [decodeLatin1(key, 0, key.length), {
      data,
      encoding: integerFrom(encoding, 1, 3, "an encoding"),
      version: integerFrom(version, 1, Number.MAX_SAFE_INTEGER, "a version"),
      expiresAtMs: integerFrom(expiresAtMs, 0, Number.MAX_SAFE_INTEGER, "the expiry of a key"),
    }];
  }
}

/** Returns the mutation that recreates an entry. */
export function setMutationOf({ key, data, encoding, expiresAtMs }: OpenKvEntry): Mutation {
  const nothing = new Uint8Array(0);
  const value = { data, encoding: encodings[encoding] };
  return {
    key,
    value,
    type: mutationTypes.set,
    expireAtMs: expiresAtMs,
    sumMin: nothing,
    sumMax: nothing,
    sumClamp: false,
  };
}
