import { assertEquals, assertThrows } from "@std/assert";
import { snapshotThresholds } from "../../../../kv/limits.ts";
import { TableReader, tableSlices } from "../../../../kv/state/open_kv/snapshot.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { bytesOf, LocalTable, mutation, u64, v8 } from "../../connect/store.ts";

Deno.test("Deno KV's table: a write applies its mutations atomically and in order, and gives all keys the same version", () => {
  const table = new LocalTable();
  assertEquals(table.do([mutation("set", "a", bytesOf("1")), mutation("set", "b", bytesOf("2"))]), 1);
  assertEquals(table.do([mutation("set", "a", bytesOf("3")), mutation("delete", "a"), mutation("delete", "c")]), 2);
  assertEquals(table.all(), ["b@1=2"]);
  const refused = table.do([
    mutation("set", "a", bytesOf("4")),
    mutation("delete", "b"),
    mutation("sum", "a", u64(1n)),
  ]);
  assertEquals(refused, "Failed to perform 'sum' mutation on a non-U64 value in the database");
  assertEquals(table.all(), ["b@1=2"]);
  assertEquals(table.do([]), 4);
});

Deno.test("Deno KV's table: a check passes for exactly one version, and a key that is set again gets a new version", () => {
  const table = new LocalTable();
  const set = [mutation("set", "a", bytesOf("1"))];
  assertEquals(table.do(set, [{ key: "a", version: 0 }]), 1);
  assertEquals(table.do(set, [{ key: "a", version: 0 }]), "check failed");
  assertEquals(table.do([mutation("delete", "a")], [{ key: "a", version: 1 }]), 3);
  assertEquals(table.do(set, [{ key: "a", version: 1 }]), "check failed");
  assertEquals(table.do(set, [{ key: "a", version: 0 }, { key: "b", version: 0 }]), 5);
  assertEquals(table.do(set, [{ key: "a", version: 1 }]), "check failed");
  assertEquals(table.do(set, [{ key: "a", version: -1 }]), "check failed");
  assertEquals(table.all(), ["a@5=1"]);
});

Deno.test("Deno KV's table: a versionstamp becomes the last part of a key", () => {
  const table = new LocalTable();
  table.sequence = 255;
  table.do([mutation("setVersionstampedKey", "\x02log\0", bytesOf("entry"))]);
  assertEquals(table.all(), ["\x02log\0\x0200000000000001000000\0@256=entry"]);
});

Deno.test("Deno KV's table: ranges are in byte order, ascending or descending", () => {
  const table = new LocalTable();
  for (const key of ["b", "a\xff", "a", "a\0", "\xfe", "B"]) table.do([mutation("set", key, bytesOf(""))]);
  const keys = (range = {}) => table.all(range).map((text) => text.slice(0, text.indexOf("@")));
  assertEquals(keys(), ["B", "a", "a\0", "a\xff", "b", "\xfe"]);
  assertEquals(keys({ start: "a", end: "b" }), ["a", "a\0", "a\xff"]);
  assertEquals(keys({ start: "a", end: "b", limit: 2 }), ["a", "a\0"]);
  assertEquals(keys({ start: "a", end: "b", limit: 2, reverse: true }), ["a\xff", "a\0"]);
  assertEquals(keys({ start: "b", end: "a" }), []);
});

Deno.test("Deno KV's table: a key that has expired in cluster time is deleted by the next write", () => {
  const table = new LocalTable();
  const end = { expireAtMs: table.nowMs + 100 };
  table.do([mutation("set", "a", bytesOf("1"), end), mutation("set", "b", bytesOf("2"), end)]);
  table.do([mutation("set", "n", u64(1n), end), mutation("set", "never", bytesOf(""), { expireAtMs: 0 })]);
  // A `set` mutation replaces the expiry time, and a `sum` mutation clears it.
  table.do([mutation("set", "b", bytesOf("3")), mutation("sum", "n", u64(1n), end)]);
  assertEquals(table.table.nextExpiryMs, end.expireAtMs);
  table.nowMs += 99;
  table.do([]);
  table.nowMs++;
  assertEquals(table.all().length, 4);
  assertEquals(table.do([], [{ key: "a", version: 1 }]), "check failed");
  assertEquals(table.all(), ["b@3=3", "n@3=u64 2", "never@2="]);
  assertEquals(table.table.nextExpiryMs, Infinity);
});

Deno.test("Deno KV's table: keys that expire together are deleted 1,000 at a time", () => {
  const table = new LocalTable();
  for (let at = 0; at < 1500; at++) table.do([mutation("set", `${at}`, bytesOf(""), { expireAtMs: table.nowMs + 1 })]);
  table.nowMs += 1;
  table.do([]);
  assertEquals(table.table.size, 500);
  table.do([]);
  assertEquals(table.table.size, 0);
});

Deno.test("Deno KV's table: a snapshot is consistent and can be read in chunks of any size; corruption is detected", () => {
  const table = new LocalTable();
  for (let at = 0; at < 500; at++) {
    table.do([mutation("set", `key ${at % 300}\xff`, v8("x".repeat(at)), { expireAtMs: at % 2 === 0 ? 2e6 + at : 0 })]);
  }
  const [before, digest, expiryMs] = [table.all(), table.table.digest, table.table.nextExpiryMs];
  const slices = tableSlices(table.table);
  table.do([mutation("delete", "key 0\xff"), mutation("set", "new", bytesOf(""))]);
  const bytes = new Uint8Array(Array.from(slices, (slice) => [...slice]).flat());
  for (const size of [997, bytes.length]) {
    const reader = new TableReader();
    for (let at = 0; at < bytes.length; at += size) reader.push(bytes.subarray(at, at + size));
    table.table = reader.end();
    assertEquals([table.all(), table.table.digest, table.table.nextExpiryMs], [before, digest, expiryMs]);
  }
  const read = (damaged: Uint8Array) => {
    const reader = new TableReader();
    reader.push(damaged);
    reader.end();
  };
  assertThrows(() => read(bytes.subarray(0, -1)), ShapeError, "cut short");
  assertThrows(() => read(bytes.with(5000, bytes[5000]! ^ 1)), ShapeError, "does not hold what was written");
});

Deno.test("Deno KV's table: each frame of a snapshot is filled to the target size", () => {
  const table = new LocalTable();
  const value = bytesOf("x".repeat(snapshotThresholds.frameBytes / 4));
  for (let at = 0; at < 10; at++) table.do([mutation("set", `${at}`, value)]);
  const valuesPerFrame = [...tableSlices(table.table)].map(({ length }) => Math.floor(length / value.data.length));
  // The last two frames hold the totals and the end mark.
  assertEquals(valuesPerFrame, [4, 4, 2, 0, 0]);
});
