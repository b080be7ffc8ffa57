/** Tests the commands and snapshots of the key/value state machine as a whole. */
import { assert, assertEquals, assertNotEquals, assertThrows } from "@std/assert";
import type { Outcome } from "../../../kv/state/store.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import type { Comparison } from "../../../kv/operations/transaction.ts";
import { kvProtocol } from "../../../kv/protocol.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Value } from "../../../kv/values.ts";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { endFrame, frameOf } from "../../../raft/common/encoding/snapshot_frames.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { joined, restore, restored, snapshotOf } from "../snapshots.ts";
import { bytesOf, itemFrom } from "../../raft/common/encoding/random_items.ts";
import { slow } from "../../support/slow.ts";

function randomOperation(random: () => number, sequence: number): Operation {
  const pick = (count: number): number => Math.floor(random() * count);
  const key = `k${pick(300)}`;
  const value: Value = random() < 0.2 ? new Uint8Array([sequence & 0xff, 2, 3]) : `v${sequence}é`;
  const write = (): KeyWrite => {
    if (random() < 0.3) return { kind: "delete", key: `k${pick(300)}` };
    if (random() < 0.5) return { kind: "increment", key: `n${pick(5)}`, by: pick(9) - 4 };
    return { kind: random() < 0.5 ? "put" : "append", key: `k${pick(300)}`, value };
  };
  const roll = random();
  if (roll < 0.1) return { kind: "putIfVersion", key, value, version: pick(4) };
  if (roll < 0.15) return write();
  if (roll < 0.17) return { kind: "deletePrefix", prefix: `k${pick(30)}`, limit: 1 + pick(5) };
  if (roll < 0.19) return { kind: "rename", key, to: `k${pick(300)}` };
  if (roll < 0.25) {
    const comparisons: Comparison[] = random() < 0.5 ? [] : [{ kind: "version", key, version: pick(2) }];
    const writes = (): KeyWrite[] => Array.from({ length: pick(6) }, write);
    return { kind: "transaction", comparisons, then: writes(), else: writes() };
  }
  if (roll < 0.3) {
    const lease = 1 + pick(400);
    if (random() < 0.3) return { kind: "grantLease", ttlMs: 100 + pick(300) };
    if (random() < 0.8) return { kind: "putWithLease", key, value, lease };
    return random() < 0.3
      ? { kind: "expireLeases" }
      : { kind: random() < 0.5 ? "keepLeaseAlive" : "revokeLease", lease };
  }
  if (roll < 0.35) {
    const name = `lock ${pick(20)}`;
    if (random() < 0.6) return { kind: "acquireLock", name, leaseMs: 100 + pick(400) };
    return { kind: random() < 0.5 ? "renewLock" : "releaseLock", name, token: 1 + pick(3000) };
  }
  return { kind: roll < 0.6 ? "put" : "append", key, value };
}

const startMs = 1_700_000_000_000;

/** Executes an operation one millisecond after the previous one. */
function apply(machine: KvMachine, sequence: number, operation: Operation): Outcome {
  return machine.apply(operation, { sequence, clusterTimeMs: startMs + sequence });
}

/** A machine after `count` random operations. */
function machineAfter(count: number, seed: number): KvMachine {
  const random = seededRandom(seed);
  const machine = new KvMachine();
  for (let sequence = 1; sequence <= count; sequence++) apply(machine, sequence, randomOperation(random, sequence));
  return machine;
}

const everything = { prefix: "", from: "", to: null } as const;
const sampleQueries: readonly KvQuery[] = [
  { kind: "get", key: "k1" },
  { kind: "range", ...everything, cursor: null, limit: 1000, reverse: false, keysOnly: false },
  { kind: "count", ...everything },
  { kind: "lock", name: "lock 1" },
  { kind: "leases", after: 0, limit: 1000 },
  { kind: "watch", isPrefix: true, key: "k1", index: 400, offset: 0, maxBytes: 10_000 },
  { kind: "watch", isPrefix: true, key: "", index: 1, offset: 0, maxBytes: 10_000 },
];

slow.test("KvMachine: all its outcomes and answers can be encoded", () => {
  const random = seededRandom(6);
  const machine = new KvMachine({ maxEvents: 512 });
  const kinds = new Set<string>();
  for (let sequence = 1; sequence <= 3000; sequence++) {
    const outcome = apply(machine, sequence, randomOperation(random, sequence));
    assertEquals(itemFrom(kvProtocol.result, bytesOf(kvProtocol.result, outcome)), outcome);
    kinds.add(typeof outcome === "number" ? "number" : outcome.kind);
    if (sequence % 50 !== 0) continue;
    for (const query of sampleQueries) {
      const bytes = bytesOf(kvProtocol.answer, machine.query(query));
      assertEquals(bytesOf(kvProtocol.answer, itemFrom(kvProtocol.answer, bytes)), bytes);
    }
  }
  assertEquals(kinds.size, 7, "every kind of result occurred");
});

Deno.test("KvMachine: rename moves a value and its lease to another key", () => {
  const machine = new KvMachine();
  let sequence = 0;
  const run = (operation: Operation): Outcome => apply(machine, ++sequence, operation);
  const found = (): unknown => {
    const answer = machine.query({
      kind: "range",
      ...everything,
      cursor: null,
      limit: 9,
      reverse: false,
      keysOnly: false,
    });
    return "kind" in answer && answer.kind === "range" &&
      answer.entries.map(({ key, value, version }) => [key, value, version]);
  };
  const lease = run({ kind: "grantLease", ttlMs: 1000 }) as number;
  assertEquals(run({ kind: "rename", key: "a", to: "b" }), { kind: "noKey" });
  run({ kind: "putWithLease", key: "a", value: Uint8Array.of(1), lease });
  run({ kind: "put", key: "b", value: "old" });
  assertEquals(run({ kind: "rename", key: "a", to: "a" }), 1);
  assertEquals([run({ kind: "rename", key: "a", to: "b" }), found()], [2, [["b", Uint8Array.of(1), 2]]]);
  assertEquals([run({ kind: "rename", key: "b", to: "c" }), found()], [2, [["c", Uint8Array.of(1), 2]]]);
  const changes = machine.history.read({ isPrefix: true, key: "" }, { index: sequence, offset: 0 }, 1000);
  assert(changes.kind === "changes");
  assertEquals(changes.changes.map(({ key, version }) => [key, version]), [["c", 2], ["b", 0]]);
  run({ kind: "put", key: "free", value: "" });
  run({ kind: "rename", key: "free", to: "d" });
  assertEquals([run({ kind: "revokeLease", lease }), found()], [1, [["d", "", 3]]]);
});

Deno.test("KvMachine: rename fails and changes nothing when the store is full", () => {
  const machine = new KvMachine();
  apply(machine, 1, { kind: "put", key: "k", value: "12345" });
  machine.state.store.setQuota(machine.state.store.bytes + 4);
  const before = machine.statistics();
  assertEquals(apply(machine, 2, { kind: "rename", key: "k", to: "l" }), { kind: "failed", reason: "storeFull" });
  assertEquals(machine.statistics(), before);
});

Deno.test("KvMachine: the quota is replicated, so the same writes fail on all replicas", () => {
  const machine = new KvMachine();
  apply(machine, 1, { kind: "put", key: "k", value: "12345" });
  apply(machine, 2, { kind: "setQuota", bytes: 10 });
  const copy = new KvMachine();
  const restoring = copy.restoring();
  for (const slice of machine.snapshot()) restoring.push(slice);
  restoring.end();
  for (const one of [machine, copy]) {
    assertEquals(one.statistics().quotaBytes, 10);
    assertEquals(apply(one, 3, { kind: "put", key: "l", value: "" }), { kind: "failed", reason: "storeFull" });
    assertEquals(apply(one, 4, { kind: "put", key: "k", value: "1" }), 2, "a write that shrinks the store succeeds");
    assertEquals(apply(one, 5, { kind: "delete", key: "k" }), 1);
  }
});

Deno.test("KvMachine: a snapshot preserves locks with their tokens and expiry times, and a snapshot that lacks a lock is rejected", () => {
  const machine = new KvMachine();
  for (let n = 1; n <= 300; n++) {
    apply(machine, n, { kind: "acquireLock", name: `l${n}`, leaseMs: n <= 50 ? 100 : 5000 });
  }
  const snapshot = machine.snapshot();
  apply(machine, 301, { kind: "renewLock", name: "l299", token: 299 });
  const frames = [...snapshot];
  const copy = restored(joined(frames));
  assertEquals(snapshotOf(copy), joined(frames));
  assertEquals(copy.state.locks.held("l300", startMs), {
    name: "l300",
    token: 300,
    ticket: 0,
    leaseMs: 5000,
    expiresAtMs: startMs + 5300,
  });
  assertEquals(copy.query({ kind: "lock", name: "l50" }), { kind: "lock", token: 0, remainingMs: 0 });
  for (const target of [machine, copy]) {
    assertEquals(apply(target, 302, { kind: "renewLock", name: "l51", token: 51 }), 0);
    assertEquals(apply(target, 303, { kind: "releaseLock", name: "l52", token: 51 }), { kind: "lockNotHeld" });
    assertEquals(apply(target, 304, { kind: "acquireLock", name: "l1", leaseMs: 100 }), 304);
    assertEquals(apply(target, 305, { kind: "acquireLock", name: "l53", leaseMs: 100 }), {
      kind: "lockHeld",
      remainingMs: 4748,
    });
  }
  const [header, first, second, last, end] = frames;
  assert(header && first && second && last && end && frames.length === 5);
  for (const rest of [[header, second, last, end], [header, first, last, end]]) {
    assertThrows(() => restored(joined(rest)), ShapeError, "locks, leases, attachments), but it holds");
  }
  for (const order of [[header, second, first, last, end], [first, second, last, end], [header, first, second, end]]) {
    assertThrows(() => restored(joined(order)), ShapeError);
  }
});

Deno.test("KvMachine: a snapshot preserves the sequence number and cluster time of the last command", () => {
  const machine = machineAfter(20, 3);
  const lockedMs = startMs + 21;
  machine.apply({ kind: "acquireLock", name: "l", leaseMs: 5000 }, { sequence: 21, clusterTimeMs: lockedMs });
  machine.apply({ kind: "delete", key: "missing" }, { sequence: 25, clusterTimeMs: lockedMs + 2000 });
  const copy = restored(snapshotOf(machine));
  assertEquals(copy.history.index, 25);
  assertEquals(copy.state.clusterTimeMs, lockedMs + 2000);
});

Deno.test("KvMachine: a snapshot preserves the highest version of any deleted key, but before cluster version 13 only after keepVersions", () => {
  const [old, machine] = [new KvMachine(), new KvMachine()];
  for (const one of [old, machine]) {
    one.usesVersion(5);
    apply(one, 1, { kind: "put", key: "a", value: "1" });
    apply(one, 2, { kind: "put", key: "a", value: "2" });
    apply(one, 3, { kind: "delete", key: "a" });
  }
  assertEquals(apply(restored(snapshotOf(old)), 4, { kind: "put", key: "a", value: "3" }), 1);
  apply(machine, 4, { kind: "keepVersions", above: 2 });
  const copy = restored(snapshotOf(machine));
  assertEquals([snapshotOf(copy), copy.newerDigest()], [snapshotOf(machine), machine.newerDigest()]);
  assertEquals([machine.digest(), old.newerDigest()], [old.digest(), 0], "an earlier release can open the snapshot");
  assert(machine.newerDigest() !== 0);
  assertEquals(apply(copy, 5, { kind: "put", key: "a", value: "3" }), 3);
});

slow.test("KvMachine: a restored machine produces the same snapshot and the same outcomes, for chunks of any size", () => {
  for (let seed = 1; seed <= 12; seed++) {
    const original = machineAfter(2000, seed);
    const snapshot = snapshotOf(original);
    const random = seededRandom(seed);
    const copy = machineAfter(10, 99);
    restore(copy, snapshot, () => seed === 1 ? 1 : Math.floor(random() * 5000));
    assertEquals(snapshotOf(copy), snapshot, `seed ${seed}`);
    assertEquals([copy.statistics(), copy.digest()], [original.statistics(), original.digest()]);
    for (let sequence = 2001; sequence <= 2500; sequence++) {
      const operation = randomOperation(random, sequence);
      assertEquals(apply(copy, sequence, operation), apply(original, sequence, operation));
    }
    assertEquals(snapshotOf(copy), snapshotOf(original), `seed ${seed}`);
  }
});

slow.test("KvMachine: writes made while a snapshot is being taken do not affect the snapshot", () => {
  const random = seededRandom(5);
  const machine = machineAfter(3000, 4);
  const expected = snapshotOf(machine);
  const slices: Uint8Array[] = [];
  let sequence = 3000;
  for (const slice of machine.snapshot()) {
    slices.push(slice.slice());
    for (let n = 0; n < 200; n++) apply(machine, ++sequence, randomOperation(random, sequence));
  }
  assertEquals(joined(slices), expected);
  assertNotEquals(snapshotOf(machine), expected);
});

slow.test("KvMachine: a snapshot preserves large values and many keys", () => {
  const machine = new KvMachine();
  let sequence = 0;
  const put = (key: string, value: Value): Outcome => apply(machine, ++sequence, { kind: "put", key, value });
  for (let n = 1; n <= 20_000; n++) put(`key ${n}`, `${n}`);
  assertEquals(put("key 5 and large", "é".repeat(512 * 1024)), 1);
  assertEquals(put("key 7 and large", new Uint8Array(1024 * 1024).fill(3)), 1);
  const sizes = [...machine.snapshot()].map(({ length }) => length);
  assertEquals(sizes.filter((size) => size > 70_000).length, 2, "only the large values make large slices");
  assertEquals(restored(snapshotOf(machine), () => 100_000).statistics(), machine.statistics());
});

Deno.test("KvMachine: the snapshot of one key is tiny", () => {
  const machine = new KvMachine();
  apply(machine, 1, { kind: "put", key: "k", value: "v" });
  const { length } = snapshotOf(machine);
  assert(length <= 80, `it has ${length} bytes`);
});

/** The frames of a small snapshot: two keys, two locks and two leases. The key "b" is attached to the second lease. */
const smallSnapshot: readonly CborValue[] = [
  ["balsa-kv", 4],
  [1, ["a", 1, "v", "b", 2, "w"]],
  [4, ["l", 3, 100, 900, "m", 4, 100, 900]],
  [5, [5, 100, 900, 6, 100, 900]],
  [6, ["b", 6]],
  [3, 2, "da5d993d6a6ed4b7", 2, 9, 800, 2, 1],
];

Deno.test("KvMachine: invalid snapshots are rejected", () => {
  const writer = new CborWriter();
  const load = (items: readonly CborValue[]): KvMachine =>
    restored(joined([...items.map((item) => frameOf(writer, () => writer.value(item))), endFrame]));
  assertEquals(load(smallSnapshot).statistics().keys, 2);
  const invalidFrames: readonly (readonly [frame: number, item: CborValue])[] = [
    [0, ["balsa", 4]],
    [0, ["balsa-kv", 3]],
    [0, "balsa-kv"],
    [0, []],
    [1, [1, ["b", 2, "w", "a", 1, "v"]]],
    [1, [1, ["a", 1, "v", "b", 0, "w"]]],
    [1, [1, [
      "a",
      1,
      "v",
      "b",
      2,
    ]]],
    [1, [1, ["", 1, "v", "b", 2, "w"]]],
    [1, [1, ["a", 1, null, "b", 2, "w"]]],
    [1, [1, []]],
    [1, [
      2,
      [],
    ]],
    [2, [4, ["l", 3, 100, 900, "l", 4, 100, 900]]],
    [2, [4, ["m", 4, 100, 900, "l", 3, 100, 900]]],
    [2, [4, ["l", 0, 100, 900, "m", 4, 100, 900]]],
    [2, [4, ["l", 3, 100, 900]]],
    [3, [5, [6, 100, 900, 5, 100, 900]]],
    [3, [5, [6, 100, 900, 6, 100, 900]]],
    [3, [5, [
      5,
      0,
      900,
      6,
      1,
      900,
    ]]],
    [4, [6, ["c", 6]]],
    [4, [6, ["b", 7]]],
    [4, [6, ["b", 0]]],
    [4, [6, []]],
    [4, [7, ["b", 6]]],
    [5, [3, 2, "da5d993d6a6ed4b8", 2, 9, 800, 2, 1]],
    [5, [3, 2, "da5d993d6a6ed4b7", 2, 5, 800, 2, 1]],
    [5, [3, 2, "da5d993d6a6ed4b7", 2, 9, -1, 2, 1]],
    [5, [3, 2, "da5d993d6a6ed4b7", 2, 9, 800, 2, 0]],
  ];
  for (const [frame, item] of invalidFrames) {
    assertThrows(() => load(smallSnapshot.with(frame, item)), ShapeError, "", JSON.stringify(item));
  }
});

slow.test("KvMachine: a corrupt snapshot is either rejected without changing the state, or restores the same keys", () => {
  const original = machineAfter(60, 3);
  const snapshot = snapshotOf(original);
  const machine = machineAfter(20, 8);
  const before = machine.statistics();
  for (let length = 0; length < snapshot.length; length++) {
    assertThrows(() => restore(machine, snapshot.subarray(0, length), () => 997));
  }
  assertThrows(() => restore(machine, joined([snapshot, Uint8Array.of(0)]), () => 997));
  assertEquals(machine.statistics(), before);
  let accepted = 0;
  for (let at = 0; at < snapshot.length; at++) {
    const damaged = snapshot.slice();
    damaged[at] = (damaged[at] ?? 0) ^ (1 << (at % 8));
    let target: KvMachine;
    try {
      target = restored(damaged, () => 1 << 20);
    } catch (error) {
      assert(error instanceof Error && /^(?:Shape|Cbor)Error$/.test(error.name), String(error));
      continue;
    }
    // A corrupt quota, or expiry time of a lock or lease, may go unnoticed, since the hash does not cover it. A corrupt
    // key or value must be detected.
    assertEquals(
      { ...target.statistics(), quotaBytes: 0 },
      { ...original.statistics(), quotaBytes: 0 },
      `bit flipped in byte ${at}`,
    );
    accepted++;
  }
  assert(accepted < snapshot.length / 4, `${accepted} of ${snapshot.length} bit flips were not detected`);
});
