import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Buffer } from "node:buffer";
import { entryOf } from "../../../kv/state/new_entry.ts";
import {
  type KeyChange,
  WatchHistory,
  type WatchHistoryOptions,
  type WatchReading,
} from "../../../kv/state/watches.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { measure } from "../../../kv/state/encoded_value.ts";
import { Utf8Text } from "../../../raft/common/encoding/utf8_text.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { restored, snapshotOf } from "../snapshots.ts";
import { slow } from "../../support/slow.ts";

const everything = { isPrefix: true, key: "" };

/** Returns a machine, and a function that executes an operation on it and returns the sequence number. */
function machineWith(options: { maxEvents?: number; maxHistoryBytes?: number } = {}) {
  const machine = new KvMachine({ ...options, maxArchiveBytes: 0 });
  let sequence = 1;
  const write = (operation: Operation): number => {
    machine.apply(operation, { sequence: ++sequence, clusterTimeMs: sequence });
    return sequence;
  };
  return { machine, write };
}

function changesOf(reading: WatchReading): readonly KeyChange[] {
  assert(reading.kind === "changes", reading.kind);
  return reading.changes;
}

function put(key: string, value: string): KeyWrite {
  return { kind: "put", key, value };
}

Deno.test("WatchHistory: every kind of write records its changes; other commands record none", () => {
  const { machine, write } = machineWith();
  const found = (operation: Operation): unknown[] => {
    const index = write(operation);
    return changesOf(machine.history.read(everything, { index, offset: 0 }, 1e6)).map((change) => {
      assertEquals(change.index, index);
      return [change.key, change.version, change.value];
    });
  };
  assertEquals(found(put("a", "1")), [["a", 1, "1"]]);
  assertEquals(found({ kind: "append", key: "a", value: "2" }), [["a", 2, "12"]]);
  assertEquals(found({ kind: "increment", key: "a", by: 1 }), [["a", 3, "13"]]);
  assertEquals(found({ kind: "putIfVersion", key: "a", value: "x", version: 3 }), [["a", 4, "x"]]);
  assertEquals(found({ kind: "putIfVersion", key: "a", value: "y", version: 3 }), []);
  assertEquals(found({ kind: "increment", key: "a", by: 1 }), [], "refused");
  assertEquals(found({ kind: "delete", key: "a" }), [["a", 0, ""]]);
  assertEquals(found({ kind: "delete", key: "a" }), [], "the key was missing");
  assertEquals(found({ kind: "acquireLock", name: "a", leaseMs: 1000 }), []);
  found(put("b1", "x"));
  found(put("b2", "x"));
  assertEquals(found({ kind: "rename", key: "b2", to: "b3" }), [["b3", 5, "x"], ["b2", 0, ""]]);
  assertEquals(found({ kind: "rename", key: "b3", to: "b3" }), []);
  found({ kind: "rename", key: "b3", to: "b2" });
  assertEquals(found({ kind: "deletePrefix", prefix: "b", limit: 10 }), [["b1", 0, ""], ["b2", 0, ""]]);
});

Deno.test("WatchHistory: a transaction changes a key at most once", () => {
  const { machine, write } = machineWith();
  write(put("old", "1"));
  const found = (then: readonly KeyWrite[]): unknown[] => {
    const index = write({ kind: "transaction", comparisons: [], then, else: [] });
    return changesOf(machine.history.read(everything, { index, offset: 0 }, 1e6)).map((
      { key, version },
    ) => [key, version]);
  };
  assertEquals(found([put("b", "1"), put("a", "1")]), [["b", 1], ["a", 1]]);
  assertEquals(found([put("a", "2"), put("c", "1"), put("a", "3")]), [["a", 3], ["c", 1]]);
  assertEquals(found([put("new", "1"), { kind: "delete", key: "new" }]), [], "nothing has changed");
  assertEquals(found([{ kind: "delete", key: "a" }, put("a", "4")]), [["a", 4]]);
  const bytes = { kind: "append", key: "old", value: new Uint8Array(1) } as const;
  assertEquals(found([put("a", "5"), { kind: "delete", key: "c" }, bytes]), [], "the whole transaction failed");
  assertEquals(found([put("a", "5")]), [["a", 5]]);
});

Deno.test("WatchHistory: a read selects by key or prefix, and stops at the size limit even in the middle of a log entry", () => {
  const { machine, write } = machineWith();
  const first = write(put("a/1", "x"));
  const keys = Array.from({ length: 5 }, (_, at) => `a/${at}`);
  write({ kind: "transaction", comparisons: [], then: keys.map((key) => put(key, "y".repeat(50))), else: [] });
  const last = write(put("b", "z"));
  const { history } = machine;
  const one = history.read({ isPrefix: false, key: "a/1" }, { index: 1, offset: 0 }, 1e6);
  assertEquals(changesOf(one).map(({ index, value }) => [index, value]), [[first, "x"], [first + 1, "y".repeat(50)]]);
  const answers: string[] = [];
  for (let from = { index: 1, offset: 0 };;) {
    const reading = history.read({ isPrefix: true, key: "a" }, from, 250);
    assert(reading.kind === "changes");
    answers.push(reading.changes.map(({ key }) => key).join(" "));
    from = { index: reading.index, offset: reading.offset };
    if (!reading.isAll) continue;
    assertEquals(from, { index: last + 1, offset: 0 });
    break;
  }
  assertEquals(answers, ["a/1 a/0", "a/1 a/2", "a/3 a/4"]);
  assertEquals(history.read(everything, { index: 99, offset: 0 }, 1e6), {
    kind: "changes",
    changes: [],
    index: 99,
    offset: 0,
    isAll: true,
  });
});

Deno.test(`WatchHistory: a read of dropped changes returns "compacted", even if only some changes of an entry were dropped`, () => {
  for (const options of [{ maxEvents: 4 }, { maxHistoryBytes: 4 * 66 }]) {
    const operations: Operation[] = [
      ...["a", "b", "c", "d"].map((key) => put(key, "1")),
      { kind: "transaction", comparisons: [], then: [put("e", "1"), put("f", "1"), put("g", "1")], else: [] },
      { kind: "increment", key: "a", by: 1 },
      put("h", "1"),
    ];
    // Each read has its own history, because one that has been read would borrow memory for the transaction.
    const readAfter = (count: number, index: number): WatchReading => {
      const { machine, write } = machineWith(options);
      operations.slice(0, count).forEach(write);
      return machine.history.read(everything, { index, offset: 0 }, 1e6);
    };
    assertEquals(changesOf(readAfter(4, 1)).length, 4);
    assertEquals(readAfter(6, 5), { kind: "compacted", firstIndex: 6 });
    assertEquals(changesOf(readAfter(6, 6)).map(({ key }) => key), ["e", "f", "g", "a"]);
    assertEquals(readAfter(7, 6).kind, "compacted", "the change to key e was dropped");
    assertEquals(changesOf(readAfter(7, 7)).length, 2);
  }
});

Deno.test("WatchHistory: restoring a snapshot clears the history", () => {
  const { machine, write } = machineWith();
  for (const key of ["a", "b", "c"]) write(put(key, "1"));
  const copy = restored(snapshotOf(machine));
  assertEquals(copy.history.read(everything, { index: 4, offset: 0 }, 1e6), { kind: "compacted", firstIndex: 5 });
  const fromNow = copy.query({ kind: "watch", ...everything, index: 0, offset: 0, maxBytes: 1e6 });
  assertEquals(fromNow, { kind: "changes", changes: [], index: 5, offset: 0, isAll: true });
});

Deno.test("WatchHistory: replaying the recorded changes one by one reproduces the store", () => {
  for (let seed = 1; seed <= 10; seed++) {
    const random = seededRandom(seed);
    const pick = (count: number): number => Math.floor(random() * count);
    const { machine, write } = machineWith();
    const single = (): KeyWrite => {
      const key = `k${pick(12)}`;
      const roll = random();
      if (roll < 0.3) return { kind: "delete", key };
      if (roll < 0.5) return { kind: "increment", key, by: pick(5) };
      return roll < 0.8 ? put(key, String(pick(100))) : { kind: "append", key, value: random() < 0.3 ? "x" : "1" };
    };
    const operation = (): Operation => {
      if (random() < 0.6) return single();
      if (random() < 0.2) return { kind: "deletePrefix", prefix: "k1", limit: 1 + pick(3) };
      return { kind: "transaction", comparisons: [], then: Array.from({ length: pick(6) }, single), else: [] };
    };
    for (let round = 0; round < 400; round++) write(operation());
    const copy = new Map<string, [number, unknown]>();
    const seen = new Set<string>();
    for (
      const { index, key, version, value } of changesOf(machine.history.read(everything, { index: 1, offset: 0 }, 1e9))
    ) {
      assert(!seen.has(`${index} ${key}`), "each pair of index and key is unique");
      seen.add(`${index} ${key}`);
      if (version === 0) assert(copy.delete(key), "only existing keys are deleted");
      else copy.set(key, [version, value]);
    }
    const range = { kind: "range", prefix: "", from: "", to: null, cursor: null, limit: 1000 } as const;
    const page = machine.query({ ...range, reverse: false, keysOnly: false });
    assert("kind" in page && page.kind === "range");
    assertEquals(
      [...copy].sort(([a], [b]) => a < b ? -1 : 1),
      page.entries.map(({ key, version, value }) => [key, [version, value]]),
    );
  }
});

Deno.test("WatchHistory: a node keeps a full-size history even if it has served no watch; a group's shards share the capacity", () => {
  const oldestOf = (options: WatchHistoryOptions, bytes = 100_000, isWatched = false): number => {
    const history = new WatchHistory({ ...options, maxArchiveBytes: 0 });
    if (isWatched) history.read(everything, { index: 1, offset: 0 }, 1);
    for (let index = 1; index <= 1_000; index++) {
      history.begin(index);
      history.changed("k", { value: "v", version: 1, bytes, hash: 0 });
      history.end();
    }
    const reading = history.read(everything, { index: 1, offset: 0 }, 1);
    assert(reading.kind === "compacted");
    return reading.firstIndex;
  };
  const kept = [{}, { shardCount: () => 1 }, { shardCount: () => 8 }, { shardCount: () => 4096 }, { fitBytes: 80e6 }];
  assertEquals(kept.map((options) => 1_001 - oldestOf(options)), [335, 335, 83, 10, 99]);
  // Large values are the exception: until a watch has read the history, the node keeps only a few of them.
  assertEquals([false, true].map((isWatched) => 1_001 - oldestOf({}, 1_000_000, isWatched)), [2, 33]);
});

slow.test("WatchHistory: reads stay exact while blocks are joined, indexed, undone, dropped and reused", () => {
  using _thresholds = setThresholds({ "kvWatches.blockChanges": 16 });
  const random = new SeededRandom("blocks");
  const history = new WatchHistory({ maxEvents: 100 });
  const truth: KeyChange[] = [];
  const record = (index: number): KeyChange[] =>
    Array.from({ length: random.integer(5) }, () => {
      const key = `${random.integer(6)}/${random.integer(6)}`;
      const value = random.pick(["", `v${index}`, `é${index}`, "x".repeat(250 + index % 10), new Uint8Array([index])]);
      history.changed(key, { value, version: index, ...measure(value) });
      return { index, key, version: index, value };
    });
  for (let index = 1; index <= 400; index++) {
    history.begin(index);
    const { count } = history;
    record(index);
    history.rollBack(count);
    truth.push(...record(index));
    history.end();
    for (let read = 0; read < 8; read++) {
      const [isPrefix, first] = [random.chance(0.5), Math.max(1, index - random.integer(80))];
      const selection = { isPrefix, key: `${random.integer(6)}/${isPrefix ? "" : random.integer(6)}` };
      const expected = truth.filter((one) => one.index >= first && one.key.startsWith(selection.key));
      assertEquals(changesOf(history.read(selection, { index: first, offset: 0 }, 1e6)), expected);
    }
  }
});

Deno.test("WatchHistory: transactions that are undone after a full block share one buffer", () => {
  const history = new WatchHistory();
  const entry = entryOf(new Utf8Text(new Uint8Array(100).fill(65)), 1);
  let index = 0;
  const put = () => {
    history.begin(++index);
    history.changed("k", entry);
  };
  while (index < 1024) put();
  const putAndUndo = () => {
    put();
    history.rollBack(1024);
  };
  putAndUndo();
  const { allocUnsafeSlow } = Buffer;
  const sizes: number[] = [];
  using _ = stub(Buffer, "allocUnsafeSlow", (bytes) => (sizes.push(bytes), allocUnsafeSlow(bytes)));
  for (let round = 0; round < 3; round++) putAndUndo();
  assertEquals(sizes, []);
});
