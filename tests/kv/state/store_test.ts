import { assert, assertEquals, assertNotEquals, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { flipBits } from "../../support/bit_flips.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { measure } from "../../../kv/state/encoded_value.ts";
import { valueOf } from "../../../kv/state/entry.ts";
import { entryCodec } from "../../../kv/state/entry_codec.ts";
import { maxValueBytes } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { type Outcome, Store, type WriteFailure } from "../../../kv/state/store.ts";
import { continueHash, emptyHash } from "../../../kv/values.ts";
import { keepVersions, versionToKeep } from "../../../kv/legacy/key_versions.ts";
import { storeAt } from "../replica.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { cpuMsOf } from "../../support/cpu_time.ts";
import { slow } from "../../support/slow.ts";

/** What a key is charged besides its text and its value. */
const keyCharge = 48;

const bytesOf = (...values: number[]): Uint8Array => new Uint8Array(values);
const failed = (reason: WriteFailure): Outcome => ({ kind: "failed", reason });

function load(store: Store, key: string, value: string | Uint8Array, version: number): void {
  store.reload(key, { value, version, ...measure(value), legacy: null });
}

Deno.test("Store: a missing key reads as the empty string at version 0", () => {
  assertEquals(new Store().read("nothing"), { value: "", version: 0 });
});

Deno.test("Store: put replaces, append adds, and both increment the version", () => {
  const store = new Store();
  assertEquals(store.append("k", "a"), 1);
  assertEquals(store.append("k", "b"), 2);
  assertEquals(store.put("k", "c"), 3);
  assertEquals(store.append("k", ""), 4);
  assertEquals(store.read("k").value, "c");
  assertEquals(store.read("k").version, 4);
  assertEquals(store.size, 1);
});

Deno.test("Store: putIfVersion writes only at the expected version", () => {
  const store = new Store();
  const mismatch = (version: number) => ({ kind: "versionMismatch" as const, version });
  assertEquals(store.putIfVersion("k", "a", 1), { kind: "noKey" });
  assertEquals(store.size, 0);
  assertEquals(store.putIfVersion("k", "a", 0), 1);
  assertEquals(store.putIfVersion("k", "b", 0), mismatch(1));
  assertEquals(store.putIfVersion("k", "b", 1), 2);
  assertEquals(store.putIfVersion("k", "c", 1), mismatch(2));
  assertEquals(store.putIfVersion("k", "c", 3), mismatch(2));
  store.append("k", "!");
  assertEquals(store.putIfVersion("k", bytesOf(1), 2), mismatch(3));
  assertEquals(store.read("k").value, "b!");
  assertEquals(store.putIfVersion("k", "x".repeat(maxValueBytes + 1), 3), failed("valueTooLarge"));
});

Deno.test("Store: strings and bytes do not mix, and a failed append changes nothing", () => {
  const store = new Store();
  store.put("text", "t");
  store.put("bytes", bytesOf(1));
  const before = store.hash();
  assertEquals(store.append("text", bytesOf(2)), failed("wrongType"));
  assertEquals(store.append("bytes", "x"), failed("wrongType"));
  assertEquals(store.hash(), before);
  assertEquals(store.put("text", bytesOf(3)), 2);
  assertEquals(store.append("text", bytesOf(4)), 3);
  assertEquals(store.read("text").value, bytesOf(3, 4));
});

Deno.test("Store: a value of the maximum size is accepted, and a value that is one byte larger is rejected", () => {
  const store = new Store();
  assertEquals(store.put("k", "é".repeat(maxValueBytes / 2)), 1);
  assertEquals(store.append("k", "x"), failed("valueTooLarge"));
  assertEquals(store.put("k", "x".repeat(maxValueBytes + 1)), failed("valueTooLarge"));
  assertEquals(store.put("b", new Uint8Array(maxValueBytes - 1)), 1);
  assertEquals(store.append("b", bytesOf(1)), 2);
  assertEquals(store.append("b", bytesOf(1)), failed("valueTooLarge"));
  assertEquals(store.read("b").version, 2);
});

Deno.test("Store: delete removes key, version and bytes", () => {
  const store = new Store();
  const empty = store.hash();
  store.put("k", "a");
  const once = store.hash();
  store.put("k", bytesOf(1));
  assertEquals(store.delete("k"), 1);
  assertEquals(store.delete("k"), 0);
  assertEquals([store.read("k"), store.size, store.bytes, store.hash()], [{ value: "", version: 0 }, 0, 0, empty]);
  load(store, "k", "a", 1);
  assertEquals(store.hash(), once);
});

Deno.test("Store: a new key's version is above those of all deleted keys, or 1 if no key was deleted", () => {
  const store = new Store();
  assertEquals([store.put("a", "1"), store.put("a", "2"), store.put("b", "1")], [1, 2, 1]);
  store.delete("a");
  assertEquals([store.putIfVersion("a", "new", 0), store.put("b", "2"), store.put("c", "1")], [3, 2, 3]);
  keepVersions(store, 9);
  keepVersions(store, 4);
  assertEquals([store.append("d", "1"), store.increment("e", 7), store.read("e").version], [10, 7, 10]);
});

Deno.test("Store: before cluster version 13, replicas agree after keepVersions, and the leader proposes the command again if a key was deleted in the meantime", () => {
  const [leader, late] = [storeAt(12), storeAt(12)];
  leader.put("a", "1");
  leader.put("a", "2");
  const proposed = versionToKeep(leader) ?? -1;
  leader.delete("a");
  // `late` stands for a replica that was restored from a snapshot taken after the delete, so it has never seen the key.
  for (const store of [leader, late]) keepVersions(store, proposed);
  assertEquals([proposed, leader.deletedVersion, late.deletedVersion], [0, 0, 0]);
  assertEquals([versionToKeep(leader), versionToKeep(late)], [2, null]);
  for (const store of [leader, late]) keepVersions(store, 2);
  assertEquals([versionToKeep(leader), leader.put("a", "new"), late.put("a", "new")], [null, 3, 3]);
});

Deno.test("Store: deletePrefix deletes the first keys with the prefix, and no others", () => {
  const machine = new KvMachine();
  const { store } = machine.state;
  let sequence = 0;
  const deletePrefix = (prefix: string, limit: number): Outcome =>
    machine.apply({ kind: "deletePrefix", prefix, limit }, { sequence: ++sequence, clusterTimeMs: 1 });
  const keys = ["a", "ab", "ab\uffff", "ab\uffff\uffff!", "abc", "ac", "b", "\uffff", "\uffff\uffff"];
  for (const key of keys) store.put(key, "v");
  const left = (): string[] => [...store.entries.range()].map(([key]) => key);
  assertEquals(deletePrefix("ab", 2), 2);
  assertEquals(left(), ["a", "ab\uffff", "ab\uffff\uffff!", "ac", "b", "\uffff", "\uffff\uffff"]);
  assertEquals(deletePrefix("ab", 100), 2);
  assertEquals(deletePrefix("\uffff", 100), 2);
  assertEquals(left(), ["a", "ac", "b"]);
  assertEquals(deletePrefix("nothing", 100), 0);
  assertEquals(deletePrefix("", 100), 3);
  assertEquals([store.size, store.bytes, store.hash()], [0, 0, new Store().hash()]);
});

Deno.test("Store: increment works on decimal integers, and fails on any other value", () => {
  const store = new Store();
  assertEquals(store.increment("k", 5), 5);
  assertEquals(store.increment("k", -7), -2);
  assertEquals([store.read("k").value, store.read("k").version], ["-2", 2]);
  store.put("k", "");
  assertEquals(store.increment("k", 0), 0);
  assertEquals(store.read("k").value, "0");
  store.put("k", "007");
  assertEquals(store.increment("k", 1), 8);
  for (const value of ["x", "1.5", "1e3", " 1", "+1", "--1", "0x10", "١", bytesOf(49)]) {
    store.put("k", value);
    assertEquals(store.increment("k", 1), failed("notANumber"), String(value));
    assertEquals(store.read("k").value, value);
  }
  store.put("k", String(2 ** 48));
  assertEquals(store.increment("k", 1), failed("outOfRange"));
  assertEquals(store.increment("k", -(2 ** 48)), 0);
  assertEquals(store.increment("k", -(2 ** 48)), -(2 ** 48));
  assertEquals(store.increment("k", -1), failed("outOfRange"));
  store.put("k", "9".repeat(30));
  assertEquals(store.increment("k", 0), failed("outOfRange"));
});

Deno.test("Store: a full store accepts only writes that add no bytes", () => {
  const store = new Store({ maxBytes: 10 + 2 * keyCharge });
  assertEquals(store.put("ab", "12345678"), 1);
  assertEquals(store.bytes, 10 + keyCharge);
  assertEquals(store.put("c", ""), failed("storeFull"), "a key takes memory even if it is empty");
  assertEquals(store.put("ab", "1234567"), 2);
  assertEquals(store.put("c", ""), 1);
  assertEquals(store.bytes, 10 + 2 * keyCharge);
  assertEquals(store.append("ab", "9"), failed("storeFull"));
  assertEquals(store.delete("c"), 1);
  assertEquals(store.bytes, 9 + keyCharge);
  assertEquals(store.put("c", ""), 2);
  load(store, "d", "1234567890", 1);
  assertEquals(store.put("d", "123"), 2, "a store that is over its quota may shrink");
});

Deno.test("Store: later appends do not change bytes that were passed in or read before", () => {
  const store = new Store();
  const given = bytesOf(9, 1, 2, 9);
  store.put("k", given.subarray(1, 3));
  given.fill(0);
  assertEquals(store.read("k").value, bytesOf(1, 2));
  const reads: { value: unknown; expected: Uint8Array }[] = [];
  const expected = [1, 2];
  for (let n = 0; n < 300; n++) {
    reads.push({ value: store.read("k").value, expected: new Uint8Array(expected) });
    store.append("k", bytesOf(n & 0xff));
    expected.push(n & 0xff);
  }
  for (const read of reads) assertEquals(read.value, read.expected);
});

slow.test("Store: contents, sizes and hashes agree with a naive model under random writes", () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = seededRandom(seed);
    const store = new Store();
    const model = new Map<string, { value: string; version: number }>();
    for (let step = 0; step < 500; step++) {
      const key = `k${Math.floor(random() * 40)}`;
      const suffix = "aé€😀".slice(0, 1 + Math.floor(random() * 3));
      const value = suffix.isWellFormed() ? suffix : "😀";
      const old = model.get(key) ?? { value: "", version: 0 };
      if (random() < 0.5) {
        store.put(key, value);
        model.set(key, { value, version: old.version + 1 });
      } else {
        store.append(key, value);
        model.set(key, { value: old.value + value, version: old.version + 1 });
      }
    }
    const rebuilt = new Store();
    let bytes = 0;
    for (const [key, { value, version }] of [...model].reverse()) {
      load(rebuilt, key, value, version);
      bytes += new TextEncoder().encode(key + value).length + keyCharge;
      assertEquals({ value: store.read(key).value, version: store.read(key).version }, { value, version });
    }
    assertEquals(store.bytes, bytes, `seed ${seed}`);
    assertEquals(rebuilt.bytes, bytes, `seed ${seed}`);
    assertEquals(rebuilt.hash(), store.hash(), `seed ${seed}`);
    assertEquals([...store.entries.range()].map(([key]) => key), [...model.keys()].sort());
  }
});

Deno.test("Store: the hash depends on key, value, type and version", () => {
  const hashOf = (...loads: [string, string | Uint8Array, number][]): string => {
    const store = new Store();
    for (const [key, value, version] of loads) load(store, key, value, version);
    return store.hash();
  };
  const hashes = [
    hashOf(),
    hashOf(["a", "b", 1]),
    hashOf(["b", "a", 1]),
    hashOf(["a", "b", 2]),
    hashOf(["a", "b", 1 + 2 ** 32]),
    hashOf(["a", bytesOf(98), 1]),
    hashOf(["a", "", 1], ["b", "", 1]),
    hashOf(["a", "b", 1], ["b", "a", 1]),
    hashOf(["a", "a", 1], ["b", "b", 1]),
  ];
  assertEquals(new Set(hashes).size, hashes.length);
  assert(hashes.every((hash) => /^[0-9a-f]{16}$/.test(hash)));
  assertNotEquals(hashes[1], hashes[2]);
});

Deno.test("Store: the digest changes whenever the hash changes", () => {
  const one = new Store();
  const other = new Store();
  assertEquals(one.digest(), other.digest());
  one.put("k", "a");
  assertNotEquals(one.digest(), other.digest());
  other.put("k", "a");
  assertEquals(one.digest(), other.digest());
  other.put("k", "a");
  assertNotEquals(one.digest(), other.digest());
});

Deno.test("Store: scrub detects a value that was corrupted in memory, and accepts intact values", () => {
  for (const victim of [0, 63, 64, 99]) {
    const store = new Store();
    for (let at = 0; at < 100; at++) store.put(`k${at}`, at % 2 === 0 ? `value ${at}` : bytesOf(at, 1, 2));
    for (let at = 0; at < 100; at += 3) store.append(`k${at}`, at % 2 === 0 ? "!" : bytesOf(3));
    for (let round = 0; round < 5; round++) store.scrub(64, 1000);
    const { value } = store.read(`k${victim}`);
    if (typeof value === "string") Object.assign(store.read(`k${victim}`), { value: value.replace("v", "w") });
    else value[1] = 7;
    assertThrows(
      () => {
        for (let round = 0; round < 2; round++) store.scrub(64, 1000);
      },
      Error,
      `the value of "k${victim}" in memory is not what was written`,
    );
  }
});

Deno.test("Store: a shared quota applies to one command, and leaves the store's own settings", () => {
  const store = new Store({ maxBytes: 1_000 });
  assertEquals(store.withSharedQuota(0, () => store.put("k", "")), failed("storeFull"));
  assertEquals(store.quotaBytes, 1_000);
});

slow.test("Store: a small store or shard packs no entry, and a larger one each new entry", () => {
  const { write } = entryCodec;
  for (const [isShard, smallKeys] of [[false, 32_768], [true, 1_024]] as const) {
    let packed = 0;
    using _write = stub(entryCodec, "write", (...args) => {
      packed++;
      write(...args);
    });
    const store = new Store({ isShard });
    for (let at = 0; at < smallKeys + 128; at++) store.put(String(at).padStart(5), "value");
    assertEquals(packed, 128);
  }
});

const packAll = () => setThresholds({ "kvEntry.smallStoreKeys": 0 });

/** Returns a store that has enough keys to pack them. */
function packedStore(value: string | Uint8Array): Store {
  using _thresholds = packAll();
  const store = new Store();
  for (let at = 0; at < 200; at++) store.put(`k${at}`, value);
  return store;
}

Deno.test("Store: scrub detects each flipped bit of a value in a slab", () => {
  for (const value of ["ab", "é😀", bytesOf(0, 255)]) {
    const store = packedStore(value);
    const { read } = entryCodec;
    let item: Uint8Array = bytesOf();
    using _read = stub(entryCodec, "read", (slab, start, end, key) => {
      item = slab.bytes.subarray(start, end);
      return read(slab, start, end, key);
    });
    const length = store.entry("k0")?.bytes ?? 0;
    const stored = item.subarray(-length);
    for (let bit = 0; bit < 8 * length; bit++) {
      const flip = (): void => stored.set([(stored[bit >>> 3] ?? 0) ^ 1 << bit % 8], bit >>> 3);
      flip();
      assertThrows(() => store.scrub(200, 10_000), Error, 'the value of "k0" in memory is not what was written');
      flip();
    }
    store.scrub(200, 10_000);
  }
});

Deno.test("Store: a value that leaves its slab, by an append or by its size, harms no other", () => {
  const store = packedStore("old");
  using _thresholds = packAll();
  const large = "x".repeat(10_000);
  store.append("k0", " and new");
  store.put("k1", large);
  const values = Array.from(store.entries.range(), ([, entry]) => valueOf(entry));
  assertEquals(values, ["old and new", large, ...new Array(198).fill("old")]);
});

Deno.test("Store: a read keeps its value when the record is overwritten, and a borrowed entry throws", () => {
  const store = packedStore(bytesOf(1));
  using _thresholds = packAll();
  const read = store.read("k0");
  const [borrowed] = store.entries.range();
  store.put("k0", bytesOf(2));
  assertEquals(read.value, bytesOf(1));
  assertThrows(() => valueOf(borrowed![1]), Error, "the store has changed");
});

Deno.test("Store: scrub checks a value that is larger than the budget of one call, once enough budget has accumulated", () => {
  const store = new Store();
  store.put("a", "small");
  store.put("b", "x".repeat(10_000));
  store.put("c", "small");
  flipBits(store, "b");
  for (let round = 0; round < 9; round++) store.scrub(64, 1000);
  assertThrows(
    () => {
      for (let round = 0; round < 3; round++) store.scrub(64, 1000);
    },
    Error,
    'the value of "b"',
  );
});

slow.test("Store: 100,000 appends to one key take linear time, for strings and for bytes", () => {
  for (const suffix of ["0123456789", new Uint8Array(10).fill(7)]) {
    const store = new Store();
    const append = (count: number): number =>
      cpuMsOf(() => {
        for (let n = 0; n < count; n++) store.append("k", suffix);
      });
    const [early = 0, , , , late = 0] = [10_000, 30_000, 30_000, 20_000, 10_000].map(append);
    // If each append read the whole value, the late appends would take seconds. The margin is for garbage collection.
    assert(late < 4 * early + 300, `10,000 appends used ${early} ms of processor time at first, and ${late} ms later`);
    assertEquals(store.read("k").value.length, 1_000_000);
  }
});

Deno.test("values: hashing in chunks equals hashing the whole value", () => {
  const text = "plain é € 😀 \uffff";
  for (let cut = 0; cut <= text.length; cut++) {
    const incremental = continueHash(continueHash(emptyHash, text.slice(0, cut)), text.slice(cut));
    assertEquals(incremental, continueHash(emptyHash, text));
  }
});
