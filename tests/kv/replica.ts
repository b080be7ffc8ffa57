/**
 * The key/value state machine alone, at a cluster time that the test controls.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { KvMachine } from "../../kv/machine/machine.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import { type Outcome, Store } from "../../kv/state/store.ts";
import { currentVersion } from "../../raft/core/version.ts";
import { startUnder } from "../../kv/legacy/stores.ts";
import { rulesOf } from "../../kv/legacy/versions.ts";

/** Restores a snapshot's slices into a machine, by default a new one. */
export function restoredFrom(slices: Iterable<Uint8Array>, into = new KvMachine()): KvMachine {
  const restoring = into.restoring();
  for (const slice of slices) restoring.push(slice);
  restoring.end();
  return into;
}

/** Returns an empty store in the form in which it starts at an earlier cluster version. */
export function storeAt(version: number): Store {
  const store = new Store();
  startUnder(rulesOf(version), store, undefined);
  return store;
}

/** A state machine that starts with one lease, whose id is 1. */
export class Replica {
  machine = new KvMachine();
  nowMs = 1_800_000_000_000;
  #sequence = 0;
  #version = currentVersion;

  /** Runs `operations`, which must succeed. */
  constructor(...operations: Operation[]) {
    this.run({ kind: "grantLease", ttlMs: 2_000_000_000 });
    this.#runAll(operations);
  }

  /** Returns a replica that starts at an earlier cluster version. */
  static at(version: number, ...operations: Operation[]): Replica {
    const replica = new Replica();
    replica.switchTo(version);
    replica.#runAll(operations);
    return replica;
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

  switchTo(version: number): void {
    this.#version = version;
    this.machine.usesVersion(version);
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
    this.machine.usesVersion(this.#version);
  }

  #runAll(operations: readonly Operation[]): void {
    for (const operation of operations) assertEquals(typeof this.run(operation), "number");
  }
}
