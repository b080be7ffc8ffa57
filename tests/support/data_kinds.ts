/**
 * Kinds of keys and values that differ in how much memory they take, for tests and benchmarks of the quota.
 *
 * @module
 */
import type { Operation } from "../../kv/operations/mod.ts";
import type { AsSent } from "./operations.ts";
import { setMutationOf } from "../../kv/state/open_kv/snapshot_entries.ts";

/** A write that fills a store. */
export type FillingWrite = Extract<
  AsSent<Operation>,
  { readonly kind: "put" | "append" | "putWithLease" | "putWithTtl" | "connectWrite" | "idempotent" }
>;

/** Returns write number `serial`. `leases` has {@link leaseCount} ids. */
export type DataKind = (serial: number, leases: readonly number[]) => FillingWrite;

/** Enough leases for the leased keys that fit into a quota of 150 MiB. */
export const leaseCount = 100;

/** Returns a short key. Consecutive keys are far apart, as with random ids. */
function keyOf(serial: number): string {
  return (Math.imul(serial, 0x9e3779b1) >>> 0).toString(36);
}

/** A long `filler` follows the serial, because leaves store a shared prefix only once. */
function keyWith(filler: string, serial: number): string {
  return filler.length > 100 ? keyOf(serial) + filler : filler + keyOf(serial);
}

function put(value: string | Uint8Array, filler = ""): DataKind {
  return (serial) => ({ kind: "put", key: keyWith(filler, serial), value });
}

function append(value: string | Uint8Array, appendsPerKey: number): DataKind {
  return (serial) => ({ kind: "append", key: keyOf(Math.floor(serial / appendsPerKey)), value });
}

function leased(filler: string): DataKind {
  return (serial, leases) => ({
    kind: "putWithLease",
    key: keyWith(filler, serial),
    value: "up",
    lease: leases[serial % leaseCount] ?? 0,
  });
}

function expiring(filler: string): DataKind {
  return (serial) => ({ kind: "putWithTtl", key: keyWith(filler, serial), value: "up", ttlMs: 2 ** 32 + serial });
}

function openKv(bytes: number, expiresAtMs: number, filler = ""): DataKind {
  const entry = { data: new Uint8Array(bytes), encoding: "bytes", expiresAtMs } as const;
  return (serial) => ({
    kind: "connectWrite",
    checks: [],
    mutations: [setMutationOf({ ...entry, key: `\x02${keyWith(filler, serial)}\0` })],
  });
}

function keyed(serial: number): FillingWrite {
  const key = { owner: "web", id: keyOf(serial), fingerprint: "", retentionMs: 2 ** 30 + serial };
  const operations = [{ kind: "increment", key: "n", by: 1 }] as const;
  return { kind: "idempotent", ...key, usesReserve: false, isAttempt: false, operations };
}

const text = "lorem ipsum ".repeat(1_700);
const farFutureMs = 2 ** 44;

/** The kinds, by name. */
export const dataKinds = {
  "ASCII": put(text),
  "Latin-1": put(`é${text}`),
  "wide text": put(`€${text}`),
  "wide keys": put("", `€${text.slice(0, 2_000)}`),
  "bytes": put(new Uint8Array(20_000).fill(7)),
  "small bytes": put(new Uint8Array(65)),
  "records": put(text.slice(0, 1_000)),
  "tiny keys": put("1"),
  // The first 64 keys fill a leaf of the store's tree, and each later one sorts directly after them.
  "descending keys": (serial) => ({ kind: "put", key: serial < 64 ? `a${serial}` : `b${1e7 - serial}`, value: "1" }),
  "two ascending series": (serial) => ({ kind: "put", key: `${serial % 2}/${1e6 + serial}`, value: "1" }),
  "keys of 15 characters": put("fifteen letters", "session/"),
  "appended lines": append(`€${text.slice(0, 400)}`, 300),
  "appended characters": append("ab", 1_000),
  "appended bytes": append(new Uint8Array(1_000), 33),
  "leased keys": leased(""),
  "long leased keys": leased(text.slice(0, 2_000)),
  "expiring keys": expiring("session/"),
  "long expiring keys": expiring(text.slice(0, 2_000)),
  "idempotency keys": keyed,
  "Deno KV": openKv(100, 0),
  "expiring Deno KV": openKv(8, farFutureMs),
  "long expiring Deno KV keys": openKv(8, farFutureMs, text.slice(0, 1_000)),
} as const satisfies Record<string, DataKind>;

/** The name of a kind. */
export type DataKindName = keyof typeof dataKinds;
