/**
 * The whole state is encoded as a sequence of byte arrays, called *slices*, which are produced lazily. Equal states
 * have equal bytes, regardless of their history. States that differ in the order of their keys are not equal.
 *
 * The ReplicatedMaps come first, in the order in which the state contains them. Each map is a series of frames
 * (`raft/common/encoding/snapshot_frames.ts`) of the form `[key, value, key, value, …]`, with ascending keys. A frame with the
 * empty array `[]` ends each map, and the *end frame* (of length 0) follows the last map. Then comes the rest of the
 * state as one value (`codec.ts`). That value has at most `maxEntries` entries, so it can be encoded in one step and
 * needs no frames.
 *
 * @module
 */
import { CborError, type CborValue } from "../../common/encoding/cbor.ts";
import { CborWriter, Pool } from "../../common/encoding/cbor_writer.ts";
import { endFrame, frameOf, FrameReader } from "../../common/encoding/snapshot_frames.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { bytesOfText, decodePlain, encodeInSlices, textOfBytes } from "./codec.ts";
import { type LargeCollection, StateError } from "./copy.ts";
import {
  encodedEntries,
  type EncodedEntry,
  encodedPass,
  memoryOfMap,
  putEncoded,
  ReplicatedMap,
} from "./replicated_map.ts";

const thresholds = defineThresholds("stateSlices", {
  /**
   * Size limits of a frame, in bytes and in entries. The byte limit is also the slice size for the part of the state
   * that is outside the ReplicatedMaps.
   */
  bytes: { normal: 64 * 1024, tiny: 64 },
  entries: { normal: 4096, tiny: 1 },
});

/** Where a slice of a {@link FrozenState} starts. */
export interface SlicePosition {
  /**
   * The index of the ReplicatedMap in which the slice starts. If the slice is past all maps, this is the number of
   * maps.
   */
  readonly map: number;
  /**
   * Within that ReplicatedMap, the slice starts at the first encoded key that is greater than or equal to this string.
   */
  readonly key: string;
  /** For a slice that is past all maps: its byte offset in the encoded value that follows the maps. */
  readonly offset: number;
}

/** The position of the first slice. */
export const firstSlice: SlicePosition = { map: 0, key: "", offset: 0 };

/**
 * A point-in-time copy of a state. It shares the entries of its ReplicatedMaps with the live state until those entries
 * change.
 */
export class FrozenState {
  readonly #maps: readonly EntrySource[];
  readonly #plain: Uint8Array;

  /** Takes a point-in-time copy of `root` and everything in it. A single pass can be read once, from its start. */
  constructor(root: object, { isSinglePass = false } = {}) {
    const maps: LargeCollection[] = [];
    let plain = new CborWriter(0);
    encodeInSlices(root, maps, (totalBytes) => {
      plain = new CborWriter(totalBytes);
      return (slice) => plain.raw(slice);
    });
    this.#plain = plain.view();
    this.#maps = (maps as ReplicatedMap<string, unknown>[]).map(isSinglePass ? passOver : viewOf);
  }

  /**
   * Yields all slices from position `from` on. Each slice is paired with the position of the next slice. The last slice
   * is paired with null.
   */
  *slices(from: SlicePosition): IterableIterator<readonly [bytes: Uint8Array, next: SlicePosition | null]> {
    const writer = new CborWriter();
    for (const [map, entriesFrom] of this.#maps.entries()) {
      if (map < from.map) continue;
      for (const batch of batchesOf(entriesFrom(map === from.map ? from.key : ""))) {
        const last = batch.at(-1);
        const next = last === undefined ? { ...firstSlice, map: map + 1 } : { map, key: `${last[0]}\0`, offset: 0 };
        yield [frameOf(writer, () => writeEntries(writer, batch)), next];
      }
    }
    const plain = this.#plain;
    for (let offset = from.offset; offset < plain.length;) {
      const next = { map: this.#maps.length, key: "", offset: offset + thresholds.bytes };
      // The end frame has no `SlicePosition` of its own, so it is part of the slice at offset 0.
      const bytes = plain.subarray(offset, next.offset);
      yield [offset === 0 ? afterEndFrame(bytes) : bytes, next.offset < plain.length ? next : null];
      offset = next.offset;
    }
  }
}

function afterEndFrame(bytes: Uint8Array): Uint8Array {
  const slice = new Uint8Array(endFrame.length + bytes.length);
  slice.set(bytes, endFrame.length);
  return slice;
}

/** Returns the entries of a frozen map from an encoded key on. */
type EntrySource = (from: string) => Iterable<EncodedEntry>;

function viewOf(map: ReplicatedMap<string, unknown>): EntrySource {
  const copy = map.copy();
  return (from) => encodedEntries(copy, from);
}

function passOver(map: ReplicatedMap<string, unknown>): EntrySource {
  const pass = encodedPass(map);
  return () => pass;
}

/** Yields the entries of each frame of a map; the last frame is empty. */
function* batchesOf(entries: Iterable<EncodedEntry>): IterableIterator<readonly EncodedEntry[]> {
  let batch: EncodedEntry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    batch.push(entry);
    bytes += entry[0].length + entry[1].length;
    if (bytes < thresholds.bytes && batch.length < thresholds.entries) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
  yield [];
}

/** Yields all slices of a state. */
export function* bytesOf(state: FrozenState): IterableIterator<Uint8Array> {
  for (const [bytes] of state.slices(firstSlice)) yield bytes;
}

function writeEntries(writer: CborWriter, batch: readonly EncodedEntry[]): void {
  writer.array(2 * batch.length);
  for (const [key, value] of batch) {
    writer.text(key);
    writer.bytes(typeof value === "string" ? bytesOfText(value) : value);
  }
}

/** The view of a smaller value would take about as much heap as its string. */
const minOffHeapBytes = 128;

/**
 * Restores a state from bytes that may be split anywhere. Throws a `CborError` or a `ShapeError` if the bytes are
 * invalid.
 *
 * A restore allocates so fast that V8 promotes whole pages with their garbage, and it counts the holes towards its
 * limit. A full state leaves too little space for them. So the last values of a large state stay outside the heap until
 * they are overwritten. Writes do not store values there: the heap's limit would no longer bound their garbage.
 */
export class StateReader {
  /** What the current map and the later ones may put on the heap. */
  #heapBytes: number;
  readonly #offHeap = new Pool();
  #map = new ReplicatedMap<string | number, unknown>();
  #lastKey = "";
  readonly #maps: LargeCollection[] = [];
  readonly #plain = new CborWriter();
  readonly #frames = new FrameReader((item) => this.#take(item), (bytes) => this.#plain.raw(bytes));

  /** Once the maps take `heapBytes`, their further values are kept outside the heap, unless they are small. */
  constructor(heapBytes = Infinity) {
    this.#heapBytes = heapBytes;
  }

  /** Consumes the next bytes, which are valid only during the call. */
  push(bytes: Uint8Array): void {
    this.#frames.push(bytes);
  }

  /** Returns the restored state. Call it after the last bytes have been pushed. */
  end(): object {
    const root = decodePlain(this.#plain.finish(), this.#maps);
    if (typeof root !== "object" || root === null) throw new CborError("Cannot decode the state: it must be an object");
    if (this.#maps.length > 0) {
      throw new CborError("Cannot decode the state: it has a ReplicatedMap that nothing refers to");
    }
    return root;
  }

  #take(item: CborValue): void {
    if (!Array.isArray(item)) throw new CborError("Cannot decode the state: a frame must be an array");
    for (let at = 0; at < item.length; at += 2) {
      const key = item[at];
      const value = item[at + 1];
      if (typeof key !== "string" || !(value instanceof Uint8Array) || key <= this.#lastKey) {
        throw new CborError("Cannot decode the state: entries must have ascending keys, and values");
      }
      const isOffHeap = value.length >= minOffHeapBytes && memoryOfMap(this.#map) >= this.#heapBytes;
      putEncoded(this.#map, key, isOffHeap ? this.#offHeap.copy(value, 0, value.length) : textOfBytes(value));
      this.#lastKey = key;
    }
    if (item.length > 0) return;
    this.#heapBytes -= memoryOfMap(this.#map);
    this.#maps.push(this.#map);
    this.#map = new ReplicatedMap();
    this.#lastKey = "";
  }
}

/** Returns the slices of a state as one array. Throws a {@link StateError} if it would exceed `maxBytes`. */
export function encodeState(root: object, maxBytes = Infinity): Uint8Array {
  const bytes = new CborWriter();
  for (const slice of bytesOf(new FrozenState(root))) {
    bytes.raw(slice);
    if (bytes.length > maxBytes) {
      throw new StateError(
        `A ReplicatedMap that a command puts into the state can have at most ${maxBytes} bytes: put in a smaller ` +
          "one, and add the rest with further calls",
      );
    }
  }
  return bytes.finish();
}

/** Decodes the output of {@link encodeState}. */
export function decodeState(bytes: Uint8Array): object {
  const reader = new StateReader();
  reader.push(bytes);
  return reader.end();
}
