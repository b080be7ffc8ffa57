/** The `disk` commands check a store's snapshot without keeping its entries, which might not fit in their memory. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { WrongContentsError } from "../../../kv/state/corruption.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { Replica, restoredFrom } from "../replica.ts";
import { slow } from "../../support/slow.ts";

/** Returns a snapshot in which each kind of entry fills several frames. */
function largeSnapshot(): Uint8Array {
  const { machine } = new Replica(
    ...Array.from({ length: 5 }, (_, at) => [
      { kind: "put" as const, key: `text/${at}`, value: "plain".padEnd(40_000, "я") },
      { kind: "putWithTtl" as const, key: `ttl/${at}`, value: "expiring", ttlMs: 1_000 },
      { kind: "putWithLease" as const, key: `lease/${at}`, value: Uint8Array.of(at), lease: 1 },
    ]).flat(),
  );
  const { table, expiries, leases } = machine.state;
  for (let at = 0; at < 5; at++) {
    const data = new TextEncoder().encode("tabled".padEnd(40_000));
    table.set(`key ${at}`, { data, encoding: 3, version: 1, expiresAtMs: 0 });
  }
  assertEquals([expiries.size, leases.keyCount], [5, 5]);
  return bytesOf(machine);
}

function bytesOf(machine: KvMachine): Uint8Array {
  return Uint8Array.from(Array.from(machine.snapshot(), (slice) => [...slice]).flat());
}

const check = (snapshot: Uint8Array): KvMachine => restoredFrom([snapshot], new KvMachine({ checksOnly: true }));

slow.test("checksOnly: accepts a correct snapshot, and keeps none of its entries", () => {
  const { store, expiries, table } = check(largeSnapshot()).state;
  assertEquals([store.size, expiries.size, table.size], [0, 0, 0]);
});

slow.test("checksOnly: rejects a wrong value as a restore does", () => {
  const snapshot = largeSnapshot();
  const text = new TextDecoder("latin1").decode(snapshot);
  for (const value of ["plain", "expiring", "tabled"]) {
    const offset = text.indexOf(value);
    assert(offset > 0);
    const wrong = snapshot.with(offset, "X".charCodeAt(0));
    const { message } = assertThrows(() => restoredFrom([wrong]), WrongContentsError);
    assertThrows(() => check(wrong), WrongContentsError, message);
  }
});

Deno.test("checksOnly: rejects a lease's key that is missing or has a TTL, as a restore does", () => {
  const { machine } = new Replica(
    { kind: "putWithLease", key: "key/1", value: "", lease: 1 },
    { kind: "putWithTtl", key: "key/2", value: "", ttlMs: 1_000 },
  );
  const snapshot = bytesOf(machine);
  const digitOffset = new TextDecoder("latin1").decode(snapshot).lastIndexOf("key/1") + "key/".length;
  for (const digit of ["2", "3"]) {
    const wrong = snapshot.with(digitOffset, digit.charCodeAt(0));
    assertThrows(() => restoredFrom([wrong]), ShapeError, "lease");
    assertThrows(() => check(wrong), ShapeError, "lease");
  }
});
