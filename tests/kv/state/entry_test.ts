/** An entry in a slab behaves as the object from which it was written. */
import { assert, assertEquals, assertStrictEquals, assertThrows } from "@std/assert";
import { answerShape } from "../../../kv/operations/answers.ts";
import {
  type BorrowedEntry,
  EncodedText,
  Entry,
  entryForReply,
  IdEntry,
  isBinary,
  LongEntry,
  LooseEntry,
  owned,
  type StoreEntry,
  valueForReply,
  valueOf,
  writeValue,
} from "../../../kv/state/entry.ts";
import { measure } from "../../../kv/state/encoded_value.ts";
import { entryCodec } from "../../../kv/state/entry_codec.ts";
import { legacyOf } from "../../../kv/legacy/measure.ts";
import { Store } from "../../../kv/state/store.ts";
import { Slab } from "../../../kv/state/packed/slab.ts";
import type { Value } from "../../../kv/values.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { setThresholds } from "../../support/thresholds.ts";

const ascii = [0, 1, 48, 49, 8_192].map((length) => "x".repeat(length));
const texts = ["é", "\ufeffa", "😀".repeat(20), `${"x".repeat(8_190)}\u0100`];
const values: Value[] = [...ascii, ...texts, new Uint8Array(), new Uint8Array([0, 128, 255])];

function entryOf(value: Value, version = 1): StoreEntry {
  const { bytes, hash } = measure(value);
  return new Entry(value, version, bytes, hash);
}

/** Writes an entry between two bytes, which must not change. */
function pack(entry: StoreEntry, key = "k"): { slab: Slab; borrowed: BorrowedEntry } {
  const size = entryCodec.sizeOf(entry, key);
  assert(size !== null);
  const slab = new Slab(size + 2, { repackIfDue() {} });
  entryCodec.write(entry, slab.bytes.fill(7), 1, key);
  assertEquals([slab.bytes[0], slab.bytes.at(-1)], [7, 7]);
  return { slab, borrowed: entryCodec.read(slab, 1, 1 + size, key) };
}

function encodingsOf(entry: BorrowedEntry): Uint8Array {
  const writer = new CborWriter();
  writeValue(writer, entry);
  answerShape.write(writer, entryForReply(entry));
  return writer.finish();
}

Deno.test("entry: packing changes no field or encoding", () => {
  const versions = [255, 256, 2 ** 16, 2 ** 31, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER];
  for (const entry of [...values.map((value) => entryOf(value)), ...versions.map((version) => entryOf("", version))]) {
    // The first round leaves the legacy measure in the entry.
    for (let round = 0; round < 2; round++) {
      const { borrowed } = pack(entry);
      for (const read of [owned, legacyOf, isBinary, encodingsOf]) assertEquals(read(borrowed), read(entry), read.name);
    }
  }
});

Deno.test("entry: owned entries and replies outlive their slab, and a borrowed value throws", () => {
  for (const value of values) {
    const { slab, borrowed } = pack(entryOf(value));
    const copies = [owned(borrowed), entryForReply(borrowed), { value: valueForReply(borrowed) }];
    slab.retire();
    for (const copy of copies) assertEquals(copy.value, value);
    // @ts-expect-error A borrowed entry cannot be kept as an owned one.
    const kept: StoreEntry = borrowed;
    assertThrows(() => valueOf(kept), Error, "the store has changed");
  }
});

Deno.test("entry: only packed text that is not ASCII is answered from its bytes", () => {
  assertEquals(values.filter((value) => entryForReply(pack(entryOf(value)).borrowed) instanceof EncodedText), texts);
  const entry = entryOf("é");
  assertStrictEquals(entryForReply(entry), entry);
});

Deno.test("entry: an index entry packs only its version and the length of its id", () => {
  for (const id of ["7", "😀é", "x".repeat(300)]) {
    const entry = new IdEntry(id, 1);
    const key = `users@i/1/sAda#${id}`;
    assertEquals([entryCodec.sizeOf(entry, key), pack(entry, key).borrowed], [4, entry]);
    assertEquals({ bytes: entry.bytes, hash: entry.hash }, measure(id));
  }
});

Deno.test("entry: a small store keeps text that is mostly ASCII as a string only while it has little data", () => {
  using _ = setThresholds({ "kvEntry.wideTextBytes": 1_500, "kvPackedMap.leafSize": 4 });
  const store = new Store();
  const wide = `€${"x".repeat(999)}`;
  const written = [wide, wide, wide, "x".repeat(1_000), "天".repeat(1_000)];
  written.forEach((value, at) => store.put(`${at}`, value));
  assertEquals(written.map((_, at) => store.entry(`${at}`) instanceof LooseEntry), [true, true, false, true, true]);
});

Deno.test("entry: a value above 8 KiB stays bytes, and text is answered from those", () => {
  const store = new Store();
  const text = `${"x".repeat(8_191)}é`;
  store.put("put", text);
  store.put("appended", text.slice(0, -1));
  store.append("appended", "é");
  for (const key of ["put", "appended"]) {
    const entry = store.entry(key);
    assert(entry instanceof LongEntry);
    assertEquals([entry.value, entryCodec.sizeOf(entry, key)], [text, null]);
    assertStrictEquals((store.readForReply(key) as EncodedText).utf8, entry.encoded);
  }
  assertEquals(entryCodec.sizeOf(new LooseEntry("", 1, 0, 0), "k"), null);
});
