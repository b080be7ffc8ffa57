/** Long values move together once deletions have left holes. `tests/bench/memory_loads.ts` measures the effect. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { storedOf } from "../../../../kv/state/entry.ts";
import { ConnectTable } from "../../../../kv/state/open_kv/table.ts";
import { setMutationOf } from "../../../../kv/state/open_kv/snapshot_entries.ts";
import { mutationTypes } from "../../../../kv/state/open_kv/messages.ts";
import { Store } from "../../../../kv/state/store.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { seeds } from "../../../support/seeds.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { Driver, listOf, remove, transaction } from "../collections/driver.ts";

const chunkBytes = 100_000;
const thresholds = { "kvLongValues.chunkBytes": chunkBytes, "kvLongValues.minHoleBytes": 100_000 };

interface Table {
  put(key: string, value: Uint8Array): void;
  delete(key: string): void;
  /** The values as the table holds them. */
  values(): Map<string, Uint8Array>;
}

function valuesOf(store: Store): Map<string, Uint8Array> {
  return new Map(Array.from(store.entries.range(), ([key, entry]) => [key, storedOf(entry) as Uint8Array]));
}

const tables: Record<string, () => Table> = {
  "the store"() {
    const store = new Store();
    return {
      put: (key, value) => store.put(key, value),
      delete: (key) => store.delete(key),
      values: () => valuesOf(store),
    };
  },
  "Deno KV's table"() {
    const table = new ConnectTable();
    let sequence = 0;
    const write = (key: string, data: Uint8Array, type: number): void => {
      const mutations = [{ ...setMutationOf({ key, data, encoding: "bytes", expiresAtMs: 0 }), type }];
      table.write({ checks: [], mutations }, { sequence: ++sequence, clusterTimeMs: 1 });
    };
    return {
      put: (key, value) => write(key, value, mutationTypes.set),
      delete: (key) => write(key, new Uint8Array(), mutationTypes.delete),
      values: () => new Map(Array.from(table.singlePass(), ([key, entry]) => [key, entry.view()])),
    };
  },
};

const bytesOf = (length: number, byte: number): Uint8Array => new Uint8Array(length).fill(byte);

function heldBytes(values: Iterable<Uint8Array>): number {
  return new Set(Array.from(values, ({ buffer }) => buffer)).values().reduce((sum, it) => sum + it.byteLength, 0);
}

for (const [name, create] of Object.entries(tables)) {
  /** Writes 200 values of 9 kB, deletes three of every four, and writes values of `bytes` in their place. */
  const refilled = (bytes: number) => {
    const table = create();
    for (let at = 0; at < 200; at++) table.put(`old${at}`, bytesOf(9_000, at));
    for (let at = 0; at < 200; at++) {
      if (at % 4 > 0) table.delete(`old${at}`);
      if (at % 4 === 3) { for (let n = 0; n < 27_000 / bytes; n++) table.put(`new${at}/${n}`, bytesOf(bytes, 0)); }
    }
    return table;
  };
  const survivorsOf = (table: Table) => [...table.values()].filter(([key]) => key.startsWith("old"));

  Deno.test(`long values of ${name}: the survivors move together when larger values follow`, () => {
    using _ = setThresholds(thresholds);
    const survivors = survivorsOf(refilled(27_000));
    assertEquals(survivors.length, 50);
    for (const [key, value] of survivors) assertEquals(value, bytesOf(9_000, Number(key.slice(3))));
    assertLess(survivors.filter(([, value]) => value.buffer.byteLength < chunkBytes / 2).length, 25);
  });

  Deno.test(`long values of ${name}: none moves while new values fill the holes`, () => {
    using _ = setThresholds(thresholds);
    assert(refilled(9_000).values().values().every((value) => value.buffer.byteLength === 9_000));
  });

  Deno.test(`long values of ${name}: a few survivors do not keep their chunks`, () => {
    using _ = setThresholds(thresholds);
    const table = refilled(27_000);
    for (const [at, key] of [...table.values().keys()].entries()) if (at % 5 > 0) table.delete(key);
    for (let at = 0; at < 200; at++) table.put("short", bytesOf(4_000, 0));
    const values = [...table.values().values()].filter(({ length }) => length > 4_000);
    assertLess(heldBytes(values), 4 / 3 * values.reduce((sum, { length }) => sum + length, 0));
  });
}

Deno.test("long values: a deleted value that a view has does not keep its chunk", () => {
  using _ = setThresholds(thresholds);
  const store = new Store();
  const writeShort = () => listOf(200, () => store.put("short", bytesOf(4_000, 0)));
  for (let at = 0; at < 100; at++) store.put(`k${at}`, bytesOf(9_000, at));
  for (let at = 0; at < 100; at += 2) store.delete(`k${at}`);
  writeShort();
  const view = store.pinnedView("k", "l");
  const deleted = listOf(25, (at) => `k${4 * at + 1}`);
  const viewed = () => deleted.map((key) => storedOf(view.entries.get(key)!) as Uint8Array);
  assertLess(1.5 * 25 * 9_000, heldBytes(viewed()));
  store.deleteAll(deleted);
  writeShort();
  assertEquals(heldBytes(viewed()), 25 * 9_000);
  assertEquals(viewed(), listOf(25, (at) => bytesOf(9_000, 4 * at + 1)));
});

Deno.test("long values: moves change no value, beside appends, renames and undone transactions", () => {
  using _ = setThresholds({ "kvEntry.packedBytes": 8, "kvLongValues.chunkBytes": 500, "kvLongValues.minHoleBytes": 0 });
  for (const seed of seeds(5)) {
    const random = new SeededRandom(seed);
    const driver = new Driver();
    const model = new Map<string, string>();
    for (let round = 0; round < 500; round++) {
      const [key, to] = [`k${random.integer(20)}`, `r${random.integer(3)}`];
      const value = `${round},`.repeat(1 + random.integer(random.pick([2, 40])));
      const kind = random.pick(["put", "append", "append", "delete", "rename", "undone"] as const);
      if (kind === "put" || kind === "append") {
        driver.run({ kind, key, value });
        model.set(key, (kind === "append" ? model.get(key) ?? "" : "") + value);
      } else if (kind === "undone") {
        const steps = [{ kind: "append", key, value }, remove(key), { kind: "put", key: to, value }] as const;
        const outcome = driver.apply(transaction([...steps, { kind: "increment", key: to, by: 1 }]));
        assertEquals(typeof outcome !== "number" && outcome.kind, "operationFailed");
      } else if (model.has(key)) {
        if (kind === "rename") driver.run(remove(to), { kind, key, to });
        else driver.run(remove(key));
        if (kind === "rename") model.set(to, model.get(key)!);
        model.delete(key);
      }
      assertEquals(new Map(driver.keys().map((key) => [key, driver.store.read(key).value])), model, `seed ${seed}`);
    }
  }
});
