/**
 * Checks that the largest replies of the store fit into a frame and stay below the decoder's limit on the number of
 * CBOR items. Only within that limit can a client skip an answer that it does not understand.
 */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { mutationTypes } from "../../../kv/state/open_kv/messages.ts";
import { setMutationOf } from "../../../kv/state/open_kv/snapshot_entries.ts";
import { maxKeyBytes, maxPageBytes, maxPageKeys, maxPageLeases } from "../../../kv/limits.ts";
import { answerShape } from "../../../kv/operations/answers.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import { type KvQuery, queries } from "../../../kv/operations/queries.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { decodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { listReply } from "../../../raft/rsm/service/replies.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { restored, snapshotOf } from "../snapshots.ts";

const range = { kind: "range", prefix: "", from: "", to: null, cursor: null, reverse: false, keysOnly: false } as const;
const watch = { kind: "watch", isPrefix: true, key: "", index: 1, offset: 0, maxBytes: maxPageBytes } as const;
const sizes = { kind: "sizes", prefix: "", separators: "/", cursor: null } as const;
const table = (limit: number): KvQuery => ({
  kind: "connect",
  ranges: [{ start: "", end: "\xff", limit, reverse: false }],
  unless: [],
});

/** Returns a machine that has executed `count` operations and keeps a full-size watch history. */
function machineWith(count: number, operationOf: (at: number) => Operation): KvMachine {
  const clock = new ManualClock();
  const machine = new KvMachine({ clock });
  machine.query(watch);
  for (let at = 1; at <= count; at++) machine.apply(operationOf(at), { sequence: at, clusterTimeMs: clock.wallMs() });
  return machine;
}

/**
 * Fills a reply with as many answers to the query `earlier` as still let the answer to the query `last` follow. Checks
 * that this reply is within the limits.
 */
function assertRepliesFit(machine: KvMachine, earlier: KvQuery, last: KvQuery): void {
  const [before, largest] = [machine.query(earlier), machine.query(last)];
  const answered = (count: number): number => {
    const writer = new CborWriter();
    listReply([...new Array(count).fill(before), largest], answerShape)(writer);
    assert(writer.length < wireLimits.maxReplyFrameBytes, `${last.kind}: ${writer.length} bytes`);
    return (decodeCbor(writer.finish()) as [number, unknown[]])[1].length;
  };
  answered(answered(1023) - 1);
}

Deno.test("replies: a reply with many small entries, changes or sizes stays below the CBOR item limit", () => {
  const machine = machineWith(20_000, (at) => ({ kind: "put", key: `${at.toString(36)}/`, value: "" }));
  for (const last of [{ ...range, limit: maxPageKeys }, watch, sizes]) {
    assertRepliesFit(machine, { ...range, limit: 100 }, last);
    assertRepliesFit(machine, { ...watch, maxBytes: 4_000 }, last);
  }
});

Deno.test("replies: a reply with long keys of three-byte characters stays below the frame limit", () => {
  const padding = "€".repeat(Math.floor(maxKeyBytes / 3) - 2);
  const machine = machineWith(3_000, (at) => ({ kind: "put", key: `${at}${padding}/`, value: "" }));
  for (const last of [{ ...range, limit: maxPageKeys }, watch, sizes]) {
    assertRepliesFit(machine, { ...range, limit: 10 }, last);
  }
});

Deno.test("replies and snapshots: both stay below the CBOR item limit with many leases, locks and attached keys", () => {
  const count = 25_000;
  const machine = machineWith(4 * count, (at): Operation => {
    const name = String.fromCharCode(at % count);
    if (at <= count) return { kind: "grantLease", ttlMs: 1_000 };
    if (at <= 2 * count) return { kind: "acquireLock", name, leaseMs: 1_000 };
    if (at <= 3 * count) return { kind: "putWithLease", key: name, value: "", lease: at - 2 * count };
    const mutation = setMutationOf({ key: String(at), data: new Uint8Array(), encoding: "bytes", expiresAtMs: 0 });
    return { kind: "connectWrite", checks: [], mutations: [mutation] };
  });
  const page = { ...range, limit: maxPageKeys };
  assertRepliesFit(machine, { kind: "leases", after: 0, limit: maxPageLeases }, page);
  assertRepliesFit(machine, table(1_000), page);
  const { store, locks, leases, table: openKv } = restored(snapshotOf(machine), () => 100_000).state;
  assertEquals([store.size, locks.size, leases.size, openKv.size], [count, count, count, count]);
});

Deno.test("replies: a query of the Deno.openKv table may request at most 1,000 entries, and a reply with that many long keys can be encoded", () => {
  const ranges = [600, 401].map((limit) => ({ start: "", end: "\xff", limit, reverse: false }));
  const write = (): void => queries.write(new CborWriter(), { kind: "connect", ranges, unless: [] });
  assertThrows(write, ShapeError, "add up to 1001; use at most 1000");
  const set = setMutationOf({ key: "k".repeat(2_049), data: new Uint8Array(4_096), encoding: "bytes", expiresAtMs: 0 });
  const mutations = [{ ...set, type: mutationTypes.setVersionstampedKey }];
  const machine = machineWith(1_000, () => ({ kind: "connectWrite", checks: [], mutations }));
  assertRepliesFit(machine, table(10), table(1_000));
});
