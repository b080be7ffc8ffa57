/**
 * The reference model of leases agrees with the state machine, and detects a machine that deviates.
 */
import { assertEquals, assertMatch } from "@std/assert";
import type { Outcome } from "../../../kv/state/store.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { LeaseTruth } from "./lease_truth.ts";

class Scene {
  readonly store = new KvMachine();
  readonly truth = new LeaseTruth("lease/");
  #sequence = 1;

  write(clusterTimeMs: number, operation: Operation, change = (outcome: Outcome) => outcome): string | null {
    const context = { sequence: ++this.#sequence, clusterTimeMs };
    const previousMs = this.store.state.clusterTimeMs;
    const outcome = change(this.store.apply(operation, context));
    return this.truth.executed({ store: this.store, operation, context, outcome, previousMs });
  }
}

const expire = { kind: "expireLeases" } as const;

/** Creates a lease of 100 ms that starts at time 0, and attaches the key "lease/a" and optionally "lease/b" to it. */
function scene(...more: readonly "b"[]): Scene {
  const scene = new Scene();
  assertEquals(scene.write(0, { kind: "grantLease", ttlMs: 100 }), null);
  for (const name of ["a", ...more]) {
    assertEquals(scene.write(1, { kind: "putWithLease", key: `lease/${name}`, value: "x", lease: 2 }), null);
  }
  return scene;
}

Deno.test("the machine agrees with the model before and after a lease expires", () => {
  const good = scene("b");
  const writes: readonly (readonly [number, Operation])[] = [
    [50, { kind: "keepLeaseAlive", lease: 2 }],
    [100, { kind: "put", key: "lease/b", value: "free" }],
    [149, { kind: "append", key: "lease/a", value: "y" }],
    [150, { kind: "keepLeaseAlive", lease: 2 }],
    [150, { kind: "putWithLease", key: "lease/c", value: "x", lease: 2 }],
  ];
  for (const [atMs, operation] of writes) assertEquals(good.write(atMs, operation), null);
  assertEquals(good.write(150, expire), null);
  assertEquals(good.truth.expiredKeys, 1);
  const both: KeyWrite[] = [
    { kind: "put", key: "lease/b", value: "z" },
    { kind: "putWithLease", key: "lease/b", value: "z", lease: 2 },
  ];
  assertEquals(good.write(151, { kind: "transaction", comparisons: [], then: both, else: [] }), null);
  assertEquals(good.write(152, { kind: "revokeLease", lease: 2 }), null);
});

Deno.test("wrong outcomes, keys and leases are reported", () => {
  const done = (): Outcome => 0;
  assertMatch(
    scene().write(100, { kind: "keepLeaseAlive", lease: 2 }, done) ?? "",
    /should be .*unknownLease/,
  );
  assertMatch(scene().write(99, { kind: "revokeLease", lease: 2 }, done) ?? "", /is 0, and should be 1/);
  assertMatch(scene().write(100, expire, done) ?? "", /expires leases 2; its result is/);

  const stray = scene();
  stray.store.apply({ kind: "put", key: "lease/z", value: "" }, { sequence: 99, clusterTimeMs: 1 });
  assertMatch(stray.write(2, { kind: "keepLeaseAlive", lease: 2 }) ?? "", /the keys are \[.*lease\/z=/);

  const renewed = scene();
  renewed.store.apply({ kind: "keepLeaseAlive", lease: 2 }, { sequence: 99, clusterTimeMs: 60 });
  assertMatch(renewed.write(60, { kind: "put", key: "lease/a", value: "" }) ?? "", /lease 2 is .*"endMs":160/);
});
