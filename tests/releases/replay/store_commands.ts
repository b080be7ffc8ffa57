/**
 * Generates commands for a store or a shard. Keys, locks and leases are few, so that commands collide and are refused.
 *
 * @module
 */
import type { BareOperation, Operation } from "../../../kv/operations/mod.ts";
import type { Step, WriteStep } from "../../../kv/operations/steps.ts";
import type { Comparison } from "../../../kv/operations/transaction.ts";
import { encodeV8Number } from "../../../kv/state/open_kv/v8_numbers.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import type { Value } from "../../../kv/values.ts";
import type { SessionCommand, SessionResult } from "../../../raft/rsm/service/protocol.ts";
import type { TokenCommand } from "../../../raft/rsm/service/tokens.ts";
import type { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import type { Run } from "./replica.ts";

export type StoreCommand = SessionCommand<Operation>;

/** The value of `closingSerial`. It is part of the meaning of an entry, so it is not imported. */
const closingSerial = 2 ** 47;

/** Limits that a short log reaches. */
export const smallLimits = { maxLocks: 3, maxLeases: 4, maxKeysPerLease: 2 };

/** Returns a command that adds or removes an access token. Many are invalid. */
export function tokenCommand(random: SeededRandom): TokenCommand {
  const name = `t${random.integer(3)}`;
  if (random.chance(0.4)) return { kind: "remove", name };
  return {
    kind: "add",
    name: random.chance(0.1) ? "a.b" : name,
    hash: random.chance(0.1) ? "7f" : random.pick(["a", "b", "c"]).repeat(64),
    read: random.chance(0.5),
    write: random.chance(0.5),
    admin: random.chance(0.5),
    prefix: random.chance(0.3) ? "a/" : null,
  };
}

/** Returns operations that store nothing but an idempotency record each. */
export function keyedDeletes(count: number, usesReserve: boolean): Operation[] {
  return Array.from({ length: count }, (_, at) => ({
    kind: "idempotent",
    ...{ owner: "", id: `${usesReserve}${at}`, fingerprint: "f", retentionMs: 1_000, usesReserve, isAttempt: false },
    operations: [{ kind: "delete", key: "missing" }],
  }));
}

const issuesToken = new Set(["acquireLock", "pollLock", "enqueueLock", "grantLock"]);

type Generators<Item> = readonly (() => Item)[];

export class StoreCommands {
  readonly #random: SeededRandom;
  readonly #clusterVersion: number;
  /** The numbers that the store has issued, oldest first. */
  readonly #issued = { sessions: [] as number[], leases: [1], locks: [{ name: "l0", token: 1 }] };
  readonly #nextSerials = new Map<number, number>();
  #lastBatch: StoreCommand | null = null;
  #nowMs = 0;

  constructor({ random, clusterVersion }: Run) {
    this.#random = random;
    this.#clusterVersion = clusterVersion;
  }

  next(nowMs: number): StoreCommand {
    const random = this.#random;
    this.#nowMs = nowMs;
    if (this.#issued.sessions.length === 0 || random.chance(0.03)) return { kind: "open" };
    if (random.chance(0.1)) {
      return { kind: "tokens", commands: [...this.#some(3, () => tokenCommand(random)), { kind: "list" }] };
    }
    if (random.chance(0.15)) return { kind: "plain", commands: this.#some(3, () => this.#operation()) };
    // A retry must return the first results.
    if (random.chance(0.06) && this.#lastBatch !== null) return this.#lastBatch;
    const session = this.#recent(this.#issued.sessions);
    const serial = this.#nextSerials.get(session) ?? 1;
    if (this.#clusterVersion >= 8 && random.chance(0.01)) {
      return { kind: "batch", session, firstSerial: closingSerial, lowestSerial: closingSerial, commands: [] };
    }
    const commands = this.#some(6, () => random.chance(0.05) ? null : this.#operation());
    this.#nextSerials.set(session, serial + commands.length);
    const firstSerial = serial + (random.chance(0.01) ? 9_000 : 0);
    const lowestSerial = Math.max(1, serial - random.integer(30));
    return this.#lastBatch = { kind: "batch", session, firstSerial, lowestSerial, commands };
  }

  /** Learns the sessions, leases and fencing tokens that a command has created. */
  observe(command: StoreCommand, result: SessionResult<Outcome>): void {
    if (result.kind === "opened") this.#issued.sessions.push(result.session);
    if (result.kind !== "results" || command.kind === "open") return;
    for (const [at, outcome] of result.results.entries()) {
      const operation = command.commands[at];
      if (typeof outcome !== "number" || outcome === 0) continue;
      if (operation?.kind === "grantLease") this.#issued.leases.push(outcome);
      if (operation != null && "name" in operation && issuesToken.has(operation.kind)) {
        this.#issued.locks.push({ name: operation.name, token: outcome });
      }
    }
  }

  #some<Item>(max: number, create: () => Item): Item[] {
    return Array.from({ length: this.#random.integer(max + 1) }, create);
  }

  #recent<Item>(items: readonly Item[]): Item {
    return this.#random.pick(items.slice(-4));
  }

  /** Calls one of the generators. Each list takes part only from its cluster version on. */
  #oneOf<Item>(since6: Generators<Item>, since7: Generators<Item> = [], since8: Generators<Item> = []): Item {
    return this.#random.pick([since6, since7, since8].slice(0, this.#clusterVersion - 5).flat())();
  }

  #key(): string {
    const random = this.#random;
    return random.chance(0.01) ? "k".repeat(4096) : random.pick(["a", "a/", "é/", "😀", "\uffff"]) + random.integer(3);
  }

  #value(): Value {
    const random = this.#random;
    return this.#oneOf<Value>([
      () => String(random.integer(100) - 50),
      () => random.pick(["", "007", "-0", "1e3", " 1", "9".repeat(41), `${2 ** 48}`, `-${2 ** 48}`, "\ufeff1"]),
      () => random.pick(["é", "日", "😀", "x"]).repeat(random.integer(300)),
      () => Uint8Array.from(this.#some(40, () => random.integer(256))),
    ]);
  }

  #write(): WriteStep {
    const [random, key, value] = [this.#random, this.#key(), this.#value()];
    return this.#oneOf<WriteStep>(
      [
        () => ({ kind: "put", key, value }),
        () => ({ kind: "append", key, value }),
        () => ({ kind: "delete", key }),
        () => ({ kind: "increment", key, by: random.pick([1, -1, 0, 2 ** 48, -(2 ** 48)]) }),
        () => ({ kind: "putWithLease", key, value, lease: this.#recent(this.#issued.leases) }),
      ],
      [() => ({ kind: "putWithTtl", key, value, ttlMs: 1 + random.integer(2_000) })],
      [
        () => ({ kind: "expire", key, ttlMs: 1 + random.integer(2_000) }),
        () => ({ kind: "persist", key }),
        () => ({ kind: "incrementWithTtl", key, by: random.pick([1, -(2 ** 48)]), ttlMs: 1 + random.integer(2_000) }),
        () => ({ kind: "putKeepingTtl", key, value }),
      ],
    );
  }

  #step(): Step {
    const random = this.#random;
    if (random.chance(0.5)) return this.#write();
    if (random.chance(0.5)) return { kind: "get", key: this.#key() };
    const keyOrNull = (): string | null => random.chance(0.2) ? this.#key() : null;
    return {
      kind: "range",
      ...{ prefix: random.pick(["", "a", "\uffff"]), from: keyOrNull() ?? "", to: keyOrNull(), cursor: keyOrNull() },
      ...{ limit: 1 + random.integer(3), reverse: random.chance(0.5), keysOnly: random.chance(0.5) },
    };
  }

  #txn(): BareOperation {
    const steps = (): Step[] => this.#some(4, () => this.#step());
    const comparisons = this.#some(1, () => this.#comparison());
    return { kind: "txn", comparisons, then: steps(), else: steps(), hasFallback: this.#random.chance(0.5) };
  }

  /** Returns an operation with an idempotency key. Keys and requests are few, so they are repeated and reused. */
  #idempotent(): Operation {
    const random = this.#random;
    return {
      kind: "idempotent",
      ...{ owner: random.pick(["", "t1"]), id: `\xff${random.integer(4)}`, fingerprint: random.pick(["f", "f", "g"]) },
      ...{ retentionMs: 1 + random.integer(3_000), usesReserve: random.chance(0.3), isAttempt: random.chance(0.3) },
      operations: random.chance(0.1) ? [] : [this.#keyedOperation()],
    };
  }

  #keyedOperation(): BareOperation {
    const random = this.#random;
    if (this.#clusterVersion < 9 || random.chance(0.8)) return random.chance(0.5) ? this.#txn() : this.#write();
    // Renewals ignore their idempotency key.
    if (random.chance(0.5)) return { kind: "renewLock", ...this.#recent(this.#issued.locks) };
    return { kind: "keepLeaseAlive", lease: this.#recent(this.#issued.leases) };
  }

  #comparison(): Comparison {
    const { name, token } = this.#recent(this.#issued.locks);
    return this.#oneOf<Comparison>(
      [
        () => ({ kind: "version", key: this.#key(), version: this.#random.integer(2) }),
        () => ({ kind: "value", key: this.#key(), value: this.#value() }),
      ],
      [() => ({ kind: "lock", lock: name, token })],
    );
  }

  #operation(): Operation {
    const [random, key, version] = [this.#random, this.#key(), this.#random.integer(3)];
    if (this.#clusterVersion >= 8 && random.chance(0.15)) return this.#idempotent();
    if (random.chance(0.3)) return this.#write();
    if (random.chance(0.3)) return this.#lockOperation();
    const writes = (): WriteStep[] => this.#some(4, () => this.#write());
    return this.#oneOf<Operation>([
      () => ({ kind: "putIfVersion", key, value: this.#value(), version }),
      () => ({ kind: "rename", key, to: this.#key() }),
      () => ({ kind: "deletePrefix", prefix: random.pick(["", "a", "\uffff", "😀"]), limit: 1 + random.integer(3) }),
      () => ({
        kind: "transaction",
        comparisons: this.#some(1, () => this.#comparison()),
        then: writes(),
        else: writes(),
      }),
      () => ({ kind: "grantLease", ttlMs: 100 + random.integer(2_000) }),
      () => ({ kind: random.pick(["keepLeaseAlive", "revokeLease"]), lease: this.#recent(this.#issued.leases) }),
      () => ({ kind: "expireLeases" }),
      () => this.#connectWrite(),
    ], [
      () => ({ kind: "putIfVersionWithTtl", key, value: this.#value(), version, ttlMs: 500 }),
      () => ({ kind: "expireKeys", limit: 1 + random.integer(3) }),
    ], [
      () => this.#txn(),
      () => this.#txn(),
      () => ({ kind: "expireIdempotencyKeys", limit: 1 + random.integer(3) }),
    ]);
  }

  #lockOperation(): Operation {
    const random = this.#random;
    const wanted = { name: `l${random.integer(5)}`, leaseMs: 100 + random.integer(900) };
    const { name, token } = this.#recent(this.#issued.locks);
    return this.#oneOf<Operation>([
      () => ({ kind: "acquireLock", ...wanted }),
      () => ({ kind: random.pick(["renewLock", "releaseLock"]), name, token }),
    ], [
      () => ({ kind: "enqueueLock", ...wanted }),
      () => ({ kind: random.pick(["renewLockWaiter", "dequeueLock"]), name, ticket: token }),
      () => ({ kind: "grantLock", name }),
    ], [
      () => ({ kind: "pollLock", ...wanted }),
      () => ({ kind: "pollLock", ...wanted, name }),
    ]);
  }

  /** Returns an atomic write of `Deno.openKv`. Some of its types and encodings are invalid, or do not match. */
  #connectWrite(): Operation {
    const random = this.#random;
    const number = (): Uint8Array => encodeV8Number(random.pick([1, -2.5, NaN, 1e308, 5n, -7n, 2n ** 70n]));
    const bound = (): Uint8Array => random.chance(0.3) ? number() : new Uint8Array();
    const mutations = this.#some(2, () => ({
      key: random.pick(["\x02a\0", "\x02b\0", "\xff", "k".repeat(2048)]),
      value: random.chance(0.1) ? null : this.#oneOf([
        () => ({ data: number(), encoding: 1 }),
        () => ({ data: new Uint8Array(random.pick([8, 8, 7])).fill(random.integer(256)), encoding: 2 }),
        () => ({ data: Uint8Array.of(1, 2), encoding: random.pick([1, 3]) }),
      ]),
      type: random.pick([0, 1, 1, 2, 3, 3, 3, 3, 4, 5, 9, 77]),
      expireAtMs: random.chance(0.3) ? this.#nowMs + random.integer(500) : 0,
      sumMin: bound(),
      sumMax: bound(),
      sumClamp: random.chance(0.2),
    }));
    const checks = random.chance(0.1) ? [{ key: "\x02a\0", version: random.integer(2) - 1 }] : [];
    return { kind: "connectWrite", checks, mutations };
  }
}
