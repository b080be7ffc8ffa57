/**
 * Fills a compact store with each shape of data, and prints a list of {@link ShapeProbe} as JSON. Requires
 * `--v8-flags=--expose-gc`. With the argument `packed`, the store has the layout of a large one;
 * otherwise that of a small one which is too large for wide text.
 *
 * @module
 */
import { Store } from "../../../kv/state/store.ts";
import type { Value } from "../../../kv/values.ts";
import { decodeUtf8 } from "../../../raft/common/encoding/utf8_text.ts";
import { reachableBytes } from "../../lab/memory/reachable_bytes.ts";
import { setThresholds } from "../../support/thresholds.ts";

/** A store at one moment. */
export interface ShapeProbe {
  readonly name: string;
  readonly keys: number;
  readonly charged: number;
  readonly real: number;
  readonly heap: number;
}

/** Makes write number `serial`. */
type Shape = (store: Store, serial: number) => void;

const encoder = new TextEncoder();
/** As a replica decodes it, so that no two strings share memory. */
const own = (text: string): string => decodeUtf8(encoder.encode(text));
const ownValue = (value: Value): Value => typeof value === "string" ? own(value) : value.slice();
const hex = (serial: number): string => (Math.imul(serial, 0x9e3779b1) >>> 0).toString(16).padStart(8, "0");
const uuid = (serial: number): string => `${hex(serial)}-1111-4222-8333-${hex(~serial)}4444`;

const put = (value: Value, keyOf = hex): Shape => (store, serial) => store.put(own(keyOf(serial)), ownValue(value));
const append = (value: Value, appendsPerKey: number): Shape => (store, serial) =>
  store.append(hex(Math.floor(serial / appendsPerKey)), ownValue(value));
const entries = (keyOf: (serial: number, id: string) => string, idOf = hex): Shape => (store, serial) =>
  store.putUnlimited(own(keyOf(serial, idOf(serial))), own(idOf(serial)));
const inScript = (word: string): Shape => put(word.repeat(12), (serial) => hex(serial) + word.repeat(3));

const latin = (length: number): string => "lorem ipsum ".repeat(length / 12);

export const shapes: Readonly<Record<string, Shape>> = {
  "tiny keys": put("1"),
  "index entries": entries((serial, id) => `users@i/${serial % 5}/n${serial % 97}#${id}`),
  "entries with a long prefix": entries((serial, id) => `${"tenant/".repeat(72)}a@i/${serial % 5}/b1#${id}`),
  "entries with UUIDs": entries((serial, id) => `users@i/1/s${serial % 97}#${id}`, uuid),
  "tiny collections": entries((serial, id) => `tenants/${hex(serial >>> 2)}/users@i/${serial % 2}/b1#${id}`),
  "collections of one entry": entries((serial, id) => `${hex(serial)}${"/tenant".repeat(70)}@i/1/b1#${id}`),
  "unique entries": entries((serial) => `users@i/1/s${hex(serial)}@example.com#`),
  "Russian": inScript("Съешь ещё "),
  "Chinese": inScript("天地玄黄宇宙洪荒"),
  "emoji": inScript("😀🎉👍"),
  "one é in a record": put(`é${latin(1_200)}`),
  "one € in a record": put(`€${latin(1_200)}`),
  "one € in a key": put("1", (serial) => `${hex(serial)}€${latin(1_200)}`),
  "small bytes": put(new Uint8Array(65)),
  "text just above a slab": put(`€${latin(8_196)}`),
  "large text": put(`€${latin(99_996)}`),
  "large bytes": put(new Uint8Array(100_000)),
  "short appended text": append(`€${latin(48)}`, 20),
  "appended text just above a slab": append(`€${latin(408)}`, 21),
  "long appended text": append(`€${latin(408)}`, 300),
  "appended bytes": append(new Uint8Array(1_000), 33),
};

const chargedBytes = 4 * 2 ** 20;

/** V8 may free a store late, which would hide the memory of the next one. */
const probed: Store[] = [];

function heapBytes(): number {
  return Deno.memoryUsage().heapUsed;
}

/** Measures the store after the writes and a read of each value, and again after three of four keys are deleted. */
function probe(name: string, shape: Shape): ShapeProbe[] {
  const before = { real: reachableBytes(), heap: heapBytes() };
  const store = new Store();
  probed.push(store);
  const measured = (name: string): ShapeProbe => ({
    name,
    keys: store.size,
    charged: store.bytes,
    real: reachableBytes() - before.real,
    heap: heapBytes() - before.heap,
  });
  for (let serial = 0; store.bytes < chargedBytes; serial++) shape(store, serial);
  readAll(store);
  const full = measured(name);
  thinOut(store);
  return [full, measured(`${name}, after deletions`)];
}

function readAll(store: Store): void {
  for (const [key] of store.entries.range()) void store.read(key).value;
}

function thinOut(store: Store): void {
  const keys = Array.from(store.entries.range(), ([key]) => key);
  for (const [at, key] of keys.entries()) if (at % 4 !== 0) store.delete(key);
}

if (import.meta.main) {
  using _layout = setThresholds(
    Deno.args[0] === "packed" ? { "kvEntry.smallStoreKeys": 0 } : { "kvEntry.wideTextBytes": 0 },
  );
  // Warm up: the first runs compile code and allocate buffers that are never freed.
  for (const name of ["index entries", "Russian", "long appended text"]) probe(name, shapes[name]);
  console.log(JSON.stringify(Object.entries(shapes).flatMap(([name, shape]) => probe(name, shape))));
}
