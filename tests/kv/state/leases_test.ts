import { assert, assertEquals, assertThrows } from "@std/assert";
import type { Outcome } from "../../../kv/state/store.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import { KvMachine, type KvMachineOptions } from "../../../kv/machine/machine.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { firstVersion } from "../../../raft/core/version.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { restored, snapshotOf } from "../snapshots.ts";
import { slow } from "../../support/slow.ts";

const startMs = 1_700_000_000_000;
const everything = { isPrefix: true, key: "" };

/** A machine whose commands run at the cluster time that the test specifies. Times are relative to `startMs`. */
class TimedMachine {
  machine: KvMachine;
  sequence = 1;
  readonly #options: KvMachineOptions;
  #wallMs = 0;

  constructor(options: KvMachineOptions = {}) {
    this.#options = {
      ...options,
      clock: { ...realClock, wallMs: () => this.#wallMs, monotonicMs: () => this.#wallMs },
    };
    this.machine = new KvMachine(this.#options);
  }

  write(atMs: number, operation: Operation): Outcome {
    this.#wallMs = startMs + atMs;
    return this.machine.apply(operation, { sequence: ++this.sequence, clusterTimeMs: startMs + atMs });
  }

  /** Grants a lease and returns its id. */
  grant(atMs: number, ttlMs: number): number {
    assertEquals(this.write(atMs, { kind: "grantLease", ttlMs }), this.sequence);
    return this.sequence;
  }

  expire(atMs: number): Outcome {
    return this.write(atMs, { kind: "expireLeases" });
  }

  /** The existing keys. */
  get keys(): string {
    const range = { kind: "range", prefix: "", from: "", to: null, cursor: null, limit: 1000 } as const;
    const page = this.machine.query({ ...range, reverse: false, keysOnly: true });
    return "kind" in page && page.kind === "range" ? page.entries.map(({ key }) => key).join(" ") : "";
  }

  /** Returns the leases as [id, remaining time, number of keys], as a server would report them at `atMs`. */
  leasesAt(atMs: number): number[][] {
    this.#wallMs = startMs + atMs;
    const answer = this.machine.query({ kind: "leases", after: 0, limit: 100 });
    return "kind" in answer && answer.kind === "leases"
      ? answer.leases.map(({ id, remainingMs, keys }) => [id, remainingMs, keys])
      : [];
  }

  restart(): void {
    this.machine = restored(snapshotOf(this.machine), undefined, this.#options);
  }
}

const failed = (reason: "unknownLease" | "leaseFull" | "storeFull"): Outcome => ({ kind: "failed", reason });

function putWith(lease: number, key: string): KeyWrite {
  return { kind: "putWithLease", key, value: "v", lease };
}

Deno.test("leases: when a lease expires, one command deletes its keys in order, and watches see the deletions", () => {
  for (const isRestarted of [false, true]) {
    const timed = new TimedMachine();
    const long = timed.grant(0, 5000);
    const short = timed.grant(0, 1000);
    for (const key of ["b", "a", "c"]) timed.write(10, putWith(short, key));
    timed.write(10, putWith(long, "d"));
    timed.write(10, { kind: "put", key: "free", value: "v" });
    if (isRestarted) timed.restart();
    assertEquals(timed.leasesAt(500), [[long, 4500, 1], [short, 500, 3]]);
    assertEquals(timed.machine.nextExpiryMs(startMs + 10), startMs + 1000);
    assertEquals(timed.expire(999), 0, "too early");
    assertEquals(timed.keys, "a b c d free");
    assertEquals(timed.expire(1000), 3);
    assertEquals([timed.keys, timed.leasesAt(1000)], ["d free", [[long, 4000, 1]]]);
    const reading = timed.machine.history.read(everything, { index: timed.sequence, offset: 0 }, 1e6);
    assert(reading.kind === "changes");
    assertEquals(reading.changes.map(({ key, version }) => [key, version]), [["a", 0], ["b", 0], ["c", 0]]);
    assertEquals(timed.machine.nextExpiryMs(startMs + 1000), startMs + 5000);
    assertEquals([timed.expire(9000), timed.keys], [1, "free"]);
    assertEquals(timed.machine.nextExpiryMs(startMs + 9000), Infinity);
  }
});

Deno.test("leases: an expired lease cannot be used, although its keys still exist", () => {
  const timed = new TimedMachine();
  const lease = timed.grant(0, 1000);
  timed.write(0, putWith(lease, "k"));
  assertEquals(timed.write(900, { kind: "keepLeaseAlive", lease }), 0);
  assertEquals([timed.write(1899, putWith(lease, "k2")), timed.leasesAt(1899)], [1, [[lease, 1, 2]]]);
  for (const operation of [putWith(lease, "k3"), { kind: "keepLeaseAlive", lease }, { kind: "revokeLease", lease }]) {
    assertEquals(timed.write(1900, operation as Operation), failed("unknownLease"));
  }
  assertEquals(timed.machine.query({ kind: "lease", lease }), { kind: "leases", leases: [] });
  assertEquals([timed.keys, timed.leasesAt(1900)], ["k k2", []]);
  assertEquals([timed.expire(1900), timed.keys], [2, ""]);
  assertEquals(timed.write(1900, { kind: "keepLeaseAlive", lease: 999 }), failed("unknownLease"));
});

Deno.test("leases: revoking a lease deletes its keys immediately", () => {
  const timed = new TimedMachine();
  const [one, other] = [timed.grant(0, 1000), timed.grant(0, 1000)];
  for (const key of ["b", "a"]) timed.write(0, putWith(one, key));
  timed.write(0, putWith(other, "c"));
  assertEquals([timed.write(1, { kind: "revokeLease", lease: one }), timed.keys], [2, "c"]);
  assertEquals(timed.write(1, { kind: "revokeLease", lease: one }), failed("unknownLease"));
});

Deno.test("leases: put and delete detach a key from its lease; append, increment and failed writes do not", () => {
  const writes: readonly (readonly [Operation, isAttached: boolean])[] = [
    [{ kind: "append", key: "k", value: "1" }, true],
    [{ kind: "increment", key: "k", by: 1 }, true],
    [{ kind: "put", key: "k", value: "2" }, false],
    [{ kind: "putIfVersion", key: "k", value: "2", version: 1 }, false],
    [{ kind: "putIfVersion", key: "k", value: "2", version: 9 }, true],
    [{ kind: "delete", key: "k" }, false],
    [{ kind: "deletePrefix", prefix: "k", limit: 9 }, false],
    [{ kind: "transaction", comparisons: [], then: [{ kind: "put", key: "k", value: "3" }], else: [] }, false],
    [{
      kind: "transaction",
      comparisons: [],
      then: [{ kind: "delete", key: "k" }, { kind: "append", key: "bytes", value: "text" }],
      else: [],
    }, true],
  ];
  for (const [operation, isAttached] of writes) {
    const timed = new TimedMachine();
    const lease = timed.grant(0, 1000);
    timed.write(0, { kind: "put", key: "bytes", value: new Uint8Array(1) });
    timed.write(0, { ...putWith(lease, "k"), value: "1" } as Operation);
    timed.write(1, operation);
    assertEquals(timed.leasesAt(1), [[lease, 999, isAttached ? 1 : 0]], JSON.stringify(operation));
    timed.write(2, { kind: "append", key: "k", value: "0" });
    assertEquals([timed.expire(1000), timed.keys], [isAttached ? 1 : 0, isAttached ? "bytes" : "bytes k"]);
  }
  const timed = new TimedMachine();
  const [one, other] = [timed.grant(0, 1000), timed.grant(0, 2000)];
  timed.write(0, putWith(one, "k"));
  timed.write(0, putWith(other, "k"));
  assertEquals(timed.leasesAt(0), [[one, 1000, 0], [other, 2000, 1]]);
});

Deno.test("leases: a transaction attaches all its keys or none", () => {
  const timed = new TimedMachine({ maxKeysPerLease: 2 });
  const lease = timed.grant(0, 1000);
  const transaction = (...then: KeyWrite[]): Operation => ({ kind: "transaction", comparisons: [], then, else: [] });
  assertEquals(timed.write(0, transaction(putWith(lease, "a"), putWith(77, "b"))), {
    kind: "operationFailed",
    position: 1,
    reason: "unknownLease",
  });
  assertEquals([timed.keys, timed.leasesAt(0)], ["", [[lease, 1000, 0]]]);
  assertEquals(timed.write(0, transaction(putWith(lease, "a"), putWith(lease, "b"))), 1);
  assertEquals(timed.write(0, putWith(lease, "c")), failed("leaseFull"));
  assertEquals(timed.write(0, putWith(lease, "a")), 2, "the key is already attached");
  assertEquals(timed.write(0, transaction({ kind: "delete", key: "a" }, putWith(lease, "c"))), 1);
  assertEquals([timed.keys, timed.leasesAt(0)], ["b c", [[lease, 1000, 2]]]);
});

Deno.test("leases: the number of leases is limited, and so is the number of keys that one command expires", () => {
  const timed = new TimedMachine({ maxLeases: 4, maxKeysPerLease: 3 });
  const leases = [timed.grant(0, 400), timed.grant(0, 300), timed.grant(0, 200), timed.grant(0, 1000)];
  assertEquals(timed.write(0, { kind: "grantLease", ttlMs: 100 }), failed("storeFull"));
  for (const [at, lease] of leases.entries()) timed.write(0, putWith(lease, `k${at}`));
  for (const key of ["x", "y"]) timed.write(0, putWith(leases[1] ?? 0, key));
  assertEquals([timed.expire(500), timed.keys], [1, "k0 k1 k3 x y"]);
  assertEquals([timed.expire(500), timed.keys], [3, "k0 k3"]);
  assertEquals([timed.expire(500), timed.keys], [1, "k3"]);
  assertEquals(timed.expire(500), 0);
});

slow.test("leases: snapshots preserve leases and are identical on all replicas; corrupt snapshots are rejected", () => {
  const random = seededRandom(5);
  const pick = (count: number): number => Math.floor(random() * count);
  const [straight, restarted] = [new TimedMachine(), new TimedMachine()];
  const both = (act: (timed: TimedMachine) => Outcome): void => assertEquals(act(straight), act(restarted));
  for (let round = 0; round < 1500; round++) {
    const [atMs, key, lease] = [10 * round, `k${pick(200)}`, 2 + pick(round + 1)];
    const roll = random();
    if (roll < 0.1) both((timed) => timed.write(atMs, { kind: "grantLease", ttlMs: 500 + round }));
    else if (roll < 0.7) both((timed) => timed.write(atMs, putWith(lease, key)));
    else if (roll < 0.8) both((timed) => timed.write(atMs, { kind: "delete", key }));
    else if (roll < 0.9) both((timed) => timed.write(atMs, { kind: "keepLeaseAlive", lease }));
    else both((timed) => timed.expire(atMs));
    if (round % 100 === 99) {
      restarted.restart();
      assertEquals(snapshotOf(restarted.machine).toHex(), snapshotOf(straight.machine).toHex());
    }
  }
  assert(straight.leasesAt(15_000).length > 10);
  const bytes = snapshotOf(straight.machine);
  let refused = 0;
  for (let round = 0; round < 300; round++) {
    const damaged = bytes.slice();
    const at = pick(damaged.length);
    damaged[at] = (damaged[at] ?? 0) ^ (1 << pick(8));
    try {
      restored(damaged);
    } catch {
      refused++;
    }
  }
  assert(refused > 100, `${refused} of 300`);
});

Deno.test("leases: a golden snapshot of format 4 can be restored", () => {
  const timed = new TimedMachine();
  timed.machine.usesVersion(firstVersion);
  timed.write(0, { kind: "put", key: "free", value: "é" });
  const lease = timed.grant(5, 60_000);
  timed.write(10, putWith(lease, "tied"));
  timed.write(20, { kind: "acquireLock", name: "backup", leaseMs: 5000 });
  const golden =
    "0000000b826862616c73612d6b76040000001482018664667265650162c3a964746965640161760000001782048466626163" +
    "6b7570051913881b0000018bcfe57b9c000000108205830319ea601b0000018bcfe652650000000982068264746965640300" +
    "000021880302706535383464396535303136386133366501051b0000018bcfe56814010100000000";
  assertEquals(snapshotOf(timed.machine).toHex(), golden, "the current code writes the same bytes");
  const opened = restored(Uint8Array.fromHex(golden), undefined, { clock: { ...realClock, wallMs: () => 0 } });
  const state = { id: lease, ttlMs: 60_000, remainingMs: 59_985, keys: 1 };
  assertEquals(opened.query({ kind: "lease", lease }), { kind: "leases", leases: [state] });
  assertEquals(opened.query({ kind: "lock", name: "backup" }), { kind: "lock", token: 5, remainingMs: 5000 });
  assertEquals(opened.history.index, 5);
  for (const version of ["03", "08"]) {
    const other = Uint8Array.fromHex(golden.replace("6b7604", `6b76${version}`));
    assertThrows(() => restored(other), ShapeError, "this version of Balsa reads formats 4 to 7");
  }
});
