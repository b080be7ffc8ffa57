/**
 * The key/value state machine alone, at a cluster time that the test controls.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { KvMachine } from "../../kv/machine/machine.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import type { Outcome } from "../../kv/state/store.ts";

/** Restores a snapshot's slices into a machine, by default a new one. */
export function restoredFrom(slices: Iterable<Uint8Array>, into = new KvMachine()): KvMachine {
  const restoring = into.restoring();
  for (const slice of slices) restoring.push(slice);
  restoring.end();
  return into;
}

/** A state machine that starts with one lease, whose id is 1. */
export class Replica {
  machine = new KvMachine();
  nowMs = 1_800_000_000_000;
  #sequence = 0;

  /** Runs `operations`, which must succeed. */
  constructor(...operations: Operation[]) {
    this.run({ kind: "grantLease", ttlMs: 2_000_000_000 });
    for (const operation of operations) assertEquals(typeof this.run(operation), "number");
  }

  get keys(): string[] {
    return [...this.machine.state.store.entries.range()].map(([key]) => key);
  }

  /** The size that counts against the quota. */
  get bytes(): number {
    return this.machine.statistics().storeBytes;
  }

  run(operation: Operation): Outcome {
    return this.machine.apply(operation, { sequence: ++this.#sequence, clusterTimeMs: this.nowMs });
  }

  /** Advances cluster time, runs one `expireKeys` command, and returns the number of keys that it deleted. */
  expireAfter(elapsedMs: number, limit = 10_000): Outcome {
    this.nowMs += elapsedMs;
    return this.run({ kind: "expireKeys", limit });
  }

  /** Makes cluster time jump. */
  step(byMs: number): void {
    this.nowMs += byMs;
    this.machine.postpone(byMs);
  }

  restart(slices: Iterable<Uint8Array> = this.machine.snapshot()): void {
    this.machine = restoredFrom(slices);
  }
}
