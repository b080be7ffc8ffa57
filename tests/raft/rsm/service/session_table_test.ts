import { assert, assertEquals, assertThrows } from "@std/assert";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { maxOutstanding, type SessionOptions, SessionTable } from "../../../../raft/rsm/service/session_table.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { slow } from "../../../support/slow.ts";

/** Results are strings; their size is their length. */
type Table = SessionTable<string>;

function newTable(options?: SessionOptions): Table {
  return new SessionTable<string>((result) => result.length, options);
}

/** Creates a table with one session, whose id is 1. */
function tableWithSession(options?: SessionOptions): Table {
  const table = newTable(options);
  table.open(1, 0);
  return table;
}

/**
 * Executes a command with the given result, unless the command was executed before. Returns the stored result, or null
 * if the table no longer has the result or the session has expired.
 */
function execute(table: Table, id: number, serial: number, lowest: number, result: string, nowMs = 0): string | null {
  const session = table.find(id, lowest, nowMs);
  if (session === null || serial < session.lowestSerial) return null;
  const kept = session.find(serial);
  if (kept === undefined) table.keep(session, serial, result);
  return kept ?? result;
}

type Row = readonly [id: number, lastActiveMs: number, lowestSerial: number, results: Record<number, string>];

/** Returns the contents of a table, least recently used session first. */
function rowsOf(table: Table): Row[] {
  const { numbers, results } = table.freeze();
  const rows: Row[] = [];
  let next = 0;
  for (let at = 0; at < numbers.length;) {
    const [id = 0, lastActiveMs = 0, lowest = 0, count = 0] = numbers.slice(at, at + 4);
    const serials = [...numbers.slice(at + 4, at + 4 + count)];
    rows.push([id, lastActiveMs, lowest, Object.fromEntries(serials.map((serial) => [serial, results[next++] ?? ""]))]);
    at += 4 + count;
  }
  assertEquals(next, results.length);
  return rows;
}

function reload(table: Table, options?: SessionOptions): Table {
  const copy = newTable(options);
  for (const [id, lastActiveMs, lowestSerial, results] of rowsOf(table)) {
    const entries = Object.entries(results).map(([serial, result]) => [Number(serial), result] as const);
    copy.load({ id, lastActiveMs, lowestSerial }, entries);
  }
  return copy;
}

Deno.test("SessionTable: a retried command gets the stored result, whatever the order of the commands", () => {
  const table = tableWithSession();
  for (const serial of [3, 1, 4, 2]) assertEquals(execute(table, 1, serial, 1, `r${serial}`), `r${serial}`);
  for (const serial of [1, 2, 3, 4]) assertEquals(execute(table, 1, serial, 1, "again"), `r${serial}`);
  assertEquals(execute(table, 2, 1, 1, "x"), null, "an unknown session executes nothing");
});

Deno.test("SessionTable: results below the lowest outstanding serial number are dropped, and that number never decreases", () => {
  const table = tableWithSession();
  for (let serial = 1; serial <= 10; serial++) execute(table, 1, serial, 1, `r${serial}`);
  assertEquals(execute(table, 1, 8, 7, "again"), "r8");
  assertEquals(rowsOf(table), [[1, 0, 7, { 7: "r7", 8: "r8", 9: "r9", 10: "r10" }]]);
  assertEquals(table.find(1, 1, 0)?.lowestSerial, 7, "a delayed command does not lower it");
  // The cost of a large jump depends only on the number of stored results, not on the size of the jump.
  assertEquals(table.find(1, 2 ** 47, 0)?.lowestSerial, 2 ** 47);
  assertEquals(rowsOf(table), [[1, 0, 2 ** 47, {}]]);
});

Deno.test("SessionTable: sessions that are idle for too long expire, and active sessions stay", () => {
  const table = newTable({ idleMs: 100 });
  for (const [id, nowMs] of [[1, 0], [2, 10], [3, 20]] as const) table.open(id, nowMs);
  execute(table, 1, 1, 1, "r", 50);
  table.expire(110);
  assertEquals(table.size, 3, "a session that is idle for exactly the limit stays");
  table.expire(111);
  assertEquals([table.find(2, 1, 111), table.size], [null, 2]);
  table.expire(130);
  assertEquals(table.find(3, 1, 130), null);
  assertEquals(execute(table, 1, 1, 1, "again", 130), "r");
});

Deno.test("SessionTable: when the table is full, the least recently used session expires", () => {
  const table = newTable({ maxSessions: 2 });
  table.open(1, 0);
  table.open(2, 0);
  execute(table, 1, 1, 1, "r", 5);
  table.open(3, 6);
  assertEquals(rowsOf(table).map(([id]) => id), [1, 3]);
});

Deno.test("SessionTable: above the byte limit, sessions expire in LRU order, but the most recently used session never expires", () => {
  const options = { maxResultBytes: 100 };
  let table = newTable(options);
  for (const id of [1, 2, 3]) table.open(id, id);
  execute(table, 1, 1, 1, "x".repeat(40), 10);
  execute(table, 2, 1, 1, "x".repeat(40), 11);
  execute(table, 3, 1, 1, "x".repeat(20), 12);
  table.expire(13);
  assertEquals(table.size, 3, "exactly the limit is allowed");
  execute(table, 3, 2, 1, "x", 14);
  table = reload(table, options);
  table.expire(15);
  assertEquals(rowsOf(table).map(([id]) => id), [2, 3]);
  execute(table, 2, 2, 2, "x".repeat(60), 16);
  table.expire(17);
  assertEquals(table.size, 2, "results that the client has received do not count");
  execute(table, 2, 3, 2, "x".repeat(500), 18);
  table.expire(19);
  assertEquals(
    rowsOf(table).map(([id]) => id),
    [2],
    "the most recently active client may be about to request its results",
  );
  table.open(4, 20);
  table.expire(21);
  assertEquals(rowsOf(table), [[4, 20, 1, {}]]);
  execute(table, 4, 1, 1, "x".repeat(100), 22);
  table.open(5, 23);
  table.expire(24);
  assertEquals(table.size, 2, "an expired session releases the bytes of its results");
});

slow.test("SessionTable: two tables stay equal under random commands, even if one is repeatedly saved and loaded", () => {
  for (let seed = 1; seed <= 40; seed++) {
    const options = { maxSessions: 20, idleMs: 300, maxResultBytes: 60 };
    const random = new SeededRandom(seed);
    let first = newTable(options);
    const second = newTable(options);
    let now = 0;
    for (let index = 1; index <= 1500; index++) {
      now += random.integer(10);
      if (random.chance(0.01)) first = reload(first, options);
      const isOpening = random.chance(0.1);
      const session = Math.max(1, index - random.integer(200));
      const lowest = 1 + random.integer(10);
      const serial = lowest + random.integer(20);
      const results = [first, second].map((table) => {
        table.expire(now);
        if (!isOpening) return execute(table, session, serial, lowest, `${index}`, now);
        table.open(index, now);
        return null;
      });
      assertEquals(results[0], results[1], `seed ${seed}, index ${index}`);
    }
    assertEquals(rowsOf(first), rowsOf(second), `seed ${seed}`);
    assert(first.size > 0);
  }
});

slow.test("SessionTable: a session stores the same results as a Map, however widely the serial numbers are spread", () => {
  const random = new SeededRandom(4);
  let table = tableWithSession();
  const kept = new Map<number, string>();
  let lowest = 1;
  for (let round = 0; round < 20_000; round++) {
    if (random.chance(0.02)) lowest += Math.floor(random.next() ** 3 * 1500);
    for (const serial of kept.keys()) if (serial < lowest) kept.delete(serial);
    const serial = lowest + Math.floor(random.next() ** 4 * 700);
    assertEquals(execute(table, 1, serial, lowest, `${round}`), kept.get(serial) ?? `${round}`);
    if (!kept.has(serial)) kept.set(serial, `${round}`);
    if (random.chance(0.01)) table = reload(table);
  }
  assertEquals(rowsOf(table), [[1, 0, lowest, Object.fromEntries(kept)]]);
});

Deno.test("SessionTable: invalid sessions are rejected on load", () => {
  const table = newTable();
  const load = (id: number, lastActiveMs: number, lowestSerial: number, ...serials: number[]): void =>
    table.load({ id, lastActiveMs, lowestSerial }, serials.map((serial) => [serial, "r"]));
  load(1, 50, 3, 3, 5, 2 + maxOutstanding);
  assertThrows(() => load(1, 60, 1), ShapeError, "session 1 occurs twice");
  assertThrows(() => load(2, 49, 1), ShapeError, "session 2 is out of order");
  for (const serials of [[2], [4, 4], [5, 4], [3 + maxOutstanding]]) {
    assertThrows(() => load(2, 60, 3, ...serials), ShapeError, "session 2 has serial");
  }
  assertEquals(table.size, 1);
});

Deno.test("SessionTable: a session whose results exceed the memory limit displaces itself, not the others", () => {
  const [table, limit, large] = [newTable(), 16_000, 99];
  const ids = Array.from({ length: 20 }, (_, at) => at + 1);
  const kept = (): number[] => [...ids, large].filter((id) => table.peek(id) !== undefined);
  for (const id of [...ids, large]) table.open(id, 0);
  execute(table, large, 1, 1, "x".repeat(2 * limit));
  // The others keep an eighth of the limit while its client may still ask for the results.
  table.expire(0, limit);
  assertEquals(kept(), [...ids.slice(10), large]);
  assertEquals(execute(table, 11, 1, 1, "small"), "small");
  table.expire(0, limit);
  assertEquals(kept(), ids.slice(10));
});

Deno.test("SessionTable: a session that leaves the others less than an eighth of the limit is evicted first", () => {
  const [limit, large] = [16_000, 99];
  const ids = Array.from({ length: 20 }, (_, at) => at + 1);
  // With its overhead of 232 bytes, the first session takes exactly seven eighths.
  for (const [resultBytes, expected] of [[13_768, [...ids.slice(10), large]], [13_769, ids]] as const) {
    const table = newTable();
    for (const id of [...ids, large]) table.open(id, 0);
    execute(table, large, 1, 1, "x".repeat(resultBytes));
    table.find(20, 1, 0);
    table.expire(0, limit);
    assertEquals([...ids, large].filter((id) => table.peek(id) !== undefined), [...expected]);
  }
});

Deno.test("SessionTable: a result is measured when it comes and goes, however many are kept, and the sum is exact", () => {
  let measured = 0;
  const table = new SessionTable<string>((result) => (measured++, result.length));
  table.open(1, 0);
  const random = new SeededRandom(1);
  const count = 600;
  for (let at = 1; at <= count; at++) {
    // Commands arrive out of order and repeatedly, and some are lost.
    const lowest = Math.max(1, at - 200 - at % 7);
    execute(table, 1, at + random.integer(5), lowest, "x".repeat(at % 11));
    const session = table.peek(1)!;
    assertEquals(session.bytes, session.results().map(([, result]) => result).join("").length);
  }
  table.find(1, 2 ** 40, 0);
  assertEquals(table.memoryBytes, tableWithSession().memoryBytes);
  assert(measured <= 2 * count, `${measured}`);
});
