import { assertEquals, assertThrows } from "@std/assert";
import {
  atomicWrite,
  atomicWriteOutput,
  snapshotRead,
  snapshotReadOutput,
  watch,
  watchOutput,
} from "../../../../kv/state/open_kv/messages.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { u64 } from "../../connect/store.ts";

const hex = (text: string): Uint8Array => Uint8Array.fromHex(text.replaceAll(" ", ""));

// The expected bytes were derived from datapath.proto, not produced by the code under test.
Deno.test("KV Connect's messages: the encoding matches datapath.proto", () => {
  const write = atomicWrite.decode(hex(
    "0a 11 0a 03 027400 12 0a 00000000000000070000" + // A check: key "t", versionstamp 7.
      "0a 05 0a 03 027500" + // A check that "u" is missing.
      "12 17 0a 03 027400 12 0c 0a 08 0500000000000000 10 02 18 03 20 00" + // sum "t" by 5.
      "12 12 0a 03 027500 18 02 20 ffffffffff ffffffff 01", // delete "u"; expire_at_ms is -1, for never.
  ));
  const rest = { sumMin: new Uint8Array(0), sumMax: new Uint8Array(0), sumClamp: false };
  assertEquals(write, {
    checks: [{ key: "\x02t\0", version: 7 }, { key: "\x02u\0", version: 0 }],
    mutations: [
      { key: "\x02t\0", value: u64(5n), type: 3, expireAtMs: 0, ...rest },
      { key: "\x02u\0", value: null, type: 2, expireAtMs: 0, ...rest },
    ],
    enqueues: [],
  });
  assertEquals(atomicWriteOutput.encode({ status: 1, version: 258 }), hex("08 01 12 0a 00000000000001020000"));
  const ranges = [{ start: "a", end: "b", limit: 300, reverse: true }];
  assertEquals(snapshotRead.decode(hex("0a 0b 0a 01 61 12 01 62 18 ac02 20 01")), { ranges });
  const entry = { key: "a", value: new Uint8Array(1), encoding: 3, version: 1 };
  const entryHex = "0a 01 61 12 01 00 18 03 22 0a 00000000000000010000";
  assertEquals(
    snapshotReadOutput.encode({ ranges: [{ values: [entry] }, { values: [] }], isStronglyConsistent: true, status: 1 }),
    hex(`0a 16 0a 14 ${entryHex} 0a 00 20 01 40 01`),
  );
  assertEquals(watch.decode(hex("0a 03 0a 01 61 0a 03 0a 01 62")), { keys: [{ key: "a" }, { key: "b" }] });
  assertEquals(
    watchOutput.encode({ status: 1, keys: [{ changed: true, entry }, { changed: true, entry: null }] }),
    hex(`08 01 12 18 08 01 12 14 ${entryHex} 12 02 08 01`),
  );
});

Deno.test("KV Connect's messages: large messages survive encoding and decoding", () => {
  const write = {
    checks: Array.from({ length: 100 }, (_, at) => ({ key: "\xff".repeat(at), version: 2 ** 40 + at })),
    mutations: Array.from({ length: 50 }, (_, at) => ({
      key: `${at}`,
      type: 1,
      expireAtMs: 1_800_000_000_000 + at,
      sumClamp: true,
      value: { data: new Uint8Array(1000 * at).fill(at), encoding: 1 },
      sumMin: new Uint8Array(at),
      sumMax: new Uint8Array(1),
    })),
    enqueues: [{}],
  };
  assertEquals(atomicWrite.decode(atomicWrite.encode(write)), write);
});

Deno.test("KV Connect's messages: a zero versionstamp, which old npm clients send, means a missing key; a versionstamp that Balsa did not issue never matches", () => {
  const versionOf = (stamp: string) => atomicWrite.decode(hex(`0a 0f 0a 01 61 12 0a ${stamp}`)).checks[0]?.version;
  assertEquals(["00000000000000000000", "00000000000000070001"].map(versionOf), [0, -1]);
});

Deno.test("KV Connect's messages: unknown fields are skipped, and invalid bytes are rejected", () => {
  const none = { checks: [], mutations: [], enqueues: [] };
  assertEquals(atomicWrite.decode(hex("78 05 79 0102030405060708 7a 02 0000 7d 01020304")), none);
  const bad = [
    "0a",
    "0a 05 00",
    "0a ffffffffffffffffff 02",
    "0b",
    "08 01",
    "79 00",
    "0a 04 12 02 0000",
    "0a ffffffffffffffffff 01",
  ];
  for (const text of bad) assertThrows(() => atomicWrite.decode(hex(text)), ShapeError, "", text);
});
