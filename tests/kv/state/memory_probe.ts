/**
 * Fills a store with each kind of data until it is full, and prints a list of {@link Probe} as JSON. Requires
 * `--v8-flags=--expose-gc`. With the argument `packed`, the store has the layout of a large one.
 *
 * @module
 */
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KvAnswer } from "../../../kv/operations/answers.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import { leaseMemory } from "../../../kv/state/memory.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import { reachableBytes } from "../../lab/memory/reachable_bytes.ts";
import { type DataKind, dataKinds, leaseCount } from "../../support/data_kinds.ts";
import { setThresholds } from "../../support/thresholds.ts";

/** The reachable memory of a full store, as fractions of its quota. */
export interface Probe {
  readonly name: string;
  readonly keys: number;
  /** After the writes. */
  readonly written: number;
  /** After restoring its own snapshot. */
  readonly restored: number;
  /** Halfway through restoring its own snapshot. */
  readonly restoring: number;
  /**
   * After the store has written three quarters of a snapshot and then discarded its state. What remains is the memory
   * that the unfinished snapshot keeps alive.
   */
  readonly pinned: number;
}

type KvSessions = Sessions<Operation, Outcome, KvQuery, KvAnswer>;

export const quotaBytes = 4 * 2 ** 20;

function fill(sessions: KvSessions, kind: DataKind): void {
  const codec = sessions.commandCodec;
  const run = (commands: Operation[]): readonly unknown[] => {
    // Decode the commands as a replica does, so that no two values share memory.
    const result = sessions.apply(codec.decode(codec.encode({ kind: "plain", commands })), { clusterTimeMs: 1 });
    return result.kind === "results" ? result.results : [];
  };
  const leases = run(Array(leaseCount).fill({ kind: "grantLease", ttlMs: 60_000 })).map(Number);
  for (let serial = 0; serial < quotaBytes; serial += 8) {
    const results = run(Array.from({ length: 8 }, (_, at) => kind(serial + at, leases)));
    if (results.some((result) => typeof result !== "number")) return;
  }
  throw new Error("the store never became full");
}

function probe(name: string, kind: DataKind): Probe {
  const machine = new KvMachine({ maxBytes: quotaBytes, maxHistoryBytes: 1, maxArchiveBytes: 1 });
  const sessions = new Sessions(machine);
  sessions.bootstrapped(1);
  let emptyBytes = reachableBytes();
  const share = (): number => (reachableBytes() - emptyBytes) / quotaBytes;
  fill(sessions, kind);
  const written = share();
  const { keys, openKvKeys = 0 } = machine.statistics();

  const slices = Array.from(sessions.slices(), (slice) => slice.slice());
  emptyBytes += slices.reduce((sum, { buffer }) => sum + buffer.byteLength, 0);
  const restoring = restore(sessions, slices, share);
  const restored = share();

  const pass = sessions.slices()[Symbol.iterator]();
  for (let count = 0; count < 0.75 * slices.length; count++) pass.next();
  sessions.discard();
  const pinned = share();
  // Use `pass` and `slices` here, so that they cannot be garbage collected before the last measurement.
  if (pass.next().done && slices.length === 0) throw new Error("the snapshot is empty");
  return { name, keys: keys + openKvKeys, written, restored, restoring, pinned };
}

/** Restores the slices as a node does. Returns the result of `measure` halfway through. */
function restore(
  sessions: KvSessions,
  slices: readonly Uint8Array[],
  measure: () => number,
): number {
  sessions.discard();
  const restoring = sessions.restoring();
  let halfway = 0;
  for (const [at, slice] of slices.entries()) {
    if (at === slices.length >>> 1) halfway = measure();
    restoring.push(slice);
  }
  restoring.end();
  return halfway;
}

/** Returns the reachable memory of locks, waiters and leases, each as a fraction of their charge. */
function probeCoordination(): number[] {
  const nameOf = (at: number, length: number): string => String(at).padStart(length, "x");
  const kinds: ((at: number) => Operation)[] = [
    (at) => ({ kind: "acquireLock", name: nameOf(at, 16), leaseMs: 60_000 }),
    (at) => ({ kind: "enqueueLock", name: nameOf(at >>> 1, 16), leaseMs: 60_000 }),
    (at) => ({ kind: "enqueueLock", name: nameOf(at >>> 1, 500), leaseMs: 60_000 }),
    () => ({ kind: "grantLease", ttlMs: 60_000 }),
  ];
  return kinds.map((kind) => {
    const machine = new KvMachine();
    const sessions = new Sessions(machine);
    const codec = sessions.commandCodec;
    sessions.bootstrapped(2 ** 41);
    const emptyBytes = reachableBytes();
    for (let at = 0; at < 10_000; at++) {
      sessions.apply(codec.decode(codec.encode({ kind: "plain", commands: [kind(at)] })), { clusterTimeMs: 2 ** 41 });
    }
    const bytes = reachableBytes() - emptyBytes;
    return bytes / (machine.state.locks.memoryBytes + machine.state.leases.size * leaseMemory);
  });
}

if (import.meta.main && Deno.args[0] === "coordination") {
  console.log(JSON.stringify(probeCoordination()));
} else if (import.meta.main) {
  using _layout = setThresholds(
    Deno.args[0] === "packed" ? { "kvEntry.smallStoreKeys": 0 } : { "kvEntry.wideTextBytes": 0 },
  );
  // Warm up: the first run allocates buffers that are never freed, and they would distort the first measurement.
  for (const name of ["wide text", "long leased keys"] as const) probe(name, dataKinds[name]);
  console.log(JSON.stringify(Object.entries(dataKinds).map(([name, kind]) => probe(name, kind))));
}
