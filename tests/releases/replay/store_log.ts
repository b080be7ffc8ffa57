/**
 * The seeded log of a store.
 *
 * @module
 */
import type { Operation } from "../../../kv/operations/mod.ts";
import { encodeV8Number } from "../../../kv/state/open_kv/v8_numbers.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import type { SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { compactStoreLog } from "./compact_store_log.ts";
import { Replica, type Run } from "./replica.ts";
import { keyedDeletes, smallLimits, type StoreCommand, StoreCommands } from "./store_commands.ts";

const none = new Uint8Array();

/** One value of `Deno.openKv` of each type: Number, BigInt, KvU64, another V8 value, and bytes. */
const openKvValues = [
  { data: encodeV8Number(2.5), encoding: 1 },
  { data: encodeV8Number(7n), encoding: 1 },
  { data: new Uint8Array(8).fill(1), encoding: 2 },
  { data: Uint8Array.of(1, 2), encoding: 1 },
  { data: Uint8Array.of(1, 2), encoding: 3 },
];

/** Applies sum, max and min to each type of stored value, with each type of operand and bound. */
const openKvArithmetic: readonly Operation[] = openKvValues.flatMap((stored) =>
  openKvValues.flatMap((value) =>
    [3, 4, 5].flatMap((type) =>
      [none, encodeV8Number(1), encodeV8Number(1n)].map((sumMax): Operation => {
        const set = { key: "n", value: stored, type: 1, expireAtMs: 0, sumMin: none, sumMax: none, sumClamp: false };
        return { kind: "connectWrite", checks: [], mutations: [set, { ...set, value, type, sumMax }] };
      })
    )
  )
);

/** Commands that reach the limits and refusals that random commands do not. */
const beyondLimits: readonly StoreCommand[] = [
  {
    kind: "plain",
    commands: [
      { kind: "setQuota", bytes: 2 ** 31 },
      { kind: "put", key: "large", value: "x".repeat(2 ** 20) },
      { kind: "append", key: "large", value: "x" },
      { kind: "delete", key: "large" },
      ...openKvArithmetic,
    ],
  },
  {
    kind: "tokens",
    commands: Array.from({ length: 260 }, (_, at) => {
      const hash = String(at).padStart(64, "d");
      return { kind: "add", name: `m${at}`, hash, read: true, write: true, admin: true, prefix: null };
    }),
  },
];

/** Reaches the limits of cluster version 8: on the results of a transaction, and on sessions, locks and leases. */
async function exceedAllowances(run: Run): Promise<void> {
  const create = () => new run.machines.Sessions(new run.machines.KvMachine());
  const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
  const execute = (...commands: Operation[]) => replica.apply({ kind: "plain", commands });
  const repeat = (create: (at: number) => Operation): Operation[] => Array.from({ length: 800 }, (_, at) => create(at));
  const read = (times: number): Operation => {
    const then = new Array(times).fill({ kind: "get", key: "large" });
    return { kind: "txn", comparisons: [], then, else: [], hasFallback: false };
  };
  replica.bootstrap();
  await execute({ kind: "put", key: "large", value: "x".repeat(2 ** 20) }, read(3));
  await execute({ kind: "setQuota", bytes: 2 ** 21 });
  await execute(...repeat((at) => ({ kind: "acquireLock", name: `${at}`.padEnd(50), leaseMs: 1_000 })));
  await execute(...repeat(() => ({ kind: "enqueueLock", name: "0".padEnd(50), leaseMs: 1_000 })));
  await execute(...repeat(() => ({ kind: "grantLease", ttlMs: 1_000 })));
  // Each session keeps a result of 1 MiB, until the later sessions evict it. From version 9 on, more of them fit.
  const hasBusySessions = run.clusterVersion >= 9;
  const batches: StoreCommand[] = [];
  for (let count = 0; count < (hasBusySessions ? 17 : 6); count++) {
    const opened = await replica.apply({ kind: "open" });
    if (opened.kind !== "opened") throw new Error("cannot open a session");
    const batch = { kind: "batch", session: opened.session, firstSerial: 1, lowestSerial: 1 } as const;
    await replica.apply({ ...batch, commands: [read(1)] }, ({ kind }) => ({ kind }));
    batches.push({ ...batch, commands: [] });
  }
  if (hasBusySessions) {
    // The lower limit applies just after 30 s without a command.
    for (const idleMs of [30_000, 1]) {
      replica.nowMs += idleMs;
      for (const batch of batches.splice(0, 3)) await replica.apply(batch);
    }
  }
  for (const batch of batches) await replica.apply(batch);
  await replica.snapshot();
}

/** Reaches the limits of cluster version 9 on idempotency records, without and with the reserve. */
async function exceedRecordLimits(run: Run, dataBytes: number): Promise<void> {
  const create = () => new run.machines.Sessions(new run.machines.KvMachine());
  const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
  const execute = (...commands: Operation[]) => replica.apply({ kind: "plain", commands });
  replica.bootstrap();
  await execute({ kind: "setQuota", bytes: 60_000 }, { kind: "put", key: "data", value: "x".repeat(dataBytes) });
  for (const usesReserve of [false, true]) await execute(...keyedDeletes(300, usesReserve));
  await replica.snapshot();
}

/**
 * Recovers a store until the offset of its ids reaches the bound of cluster version 10. If the recoveries begin in an
 * earlier version, the offset is already above that bound.
 */
async function exceedRecoveryOffset(run: Run, firstVersion: number): Promise<void> {
  const create = () => new run.machines.Sessions(new run.machines.KvMachine());
  const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
  replica.bootstrap();
  for (const clusterVersion of [firstVersion, run.clusterVersion]) {
    for (let count = 0; count < 70; count++) {
      replica.machine.usesVersion(clusterVersion);
      replica.machine.recovered(replica.nowMs, replica.nowMs + run.random.pick([-60_000, 0, 60_000]));
      replica.nowMs += 120_000;
      await replica.apply({ kind: "open" });
    }
  }
  await replica.snapshot();
}

/**
 * Writes a collection of cluster version 11 by every kind of command, while its indexes are declared, built and
 * dropped. It begins with enough records for several steps of a build, and with a transaction of more than 128 steps.
 */
async function keepIndexes(run: Run): Promise<void> {
  const { random } = run;
  const create = () => new run.machines.Sessions(new run.machines.KvMachine());
  const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
  const execute = (...commands: Operation[]) => replica.apply({ kind: "plain", commands });
  const definitions = [["email"], ["tags[]", "age"], ["age"]].map((fields, at) => ({ fields, unique: at !== 1 }));
  const key = (): string =>
    random.chance(0.1) ? random.pick(["u@i/1/x", "u@meta/catalog", "u/a/nested"]) : `u/${random.integer(8)}`;
  const record = (email: number): string => JSON.stringify({ email, age: random.integer(3), tags: ["é", email % 3] });
  const value = (): string => random.chance(0.1) ? random.pick(["[]", '{"email":{}}']) : record(random.integer(12));
  const put = () => ({ kind: "put", key: key(), value: value() } as const);
  const generators: (() => Operation)[] = [
    put,
    () => ({ kind: "putWithTtl", key: key(), value: value(), ttlMs: 1 + random.integer(500) }),
    () => ({ kind: "append", key: key(), value: " " }),
    () => ({ kind: "delete", key: key() }),
    () => ({ kind: "rename", key: key(), to: key() }),
    () => ({ kind: "transaction", comparisons: [], then: [put(), put()], else: [] }),
    () => ({ kind: "expireKeys", limit: 2 }),
    () => ({ kind: "deletePrefix", prefix: random.pick(["u/1", "u/x1", "u@i/"]), limit: 50 }),
    () => ({ kind: "buildIndexes", key: "u/" }),
    () => {
      const indexes = JSON.stringify(definitions.filter(() => random.chance(0.6)));
      return { kind: "declareIndexes", key: "u/", indexes, change: random.pick(["add", "add", "prune", "drop"]) };
    },
  ];
  replica.bootstrap();
  const then = Array.from(
    { length: 3_000 },
    (_, at) => ({ kind: "put", key: `u/x${at}`, value: record(20 + at) } as const),
  );
  await execute({ kind: "transaction", comparisons: [], then, else: [] });
  for (let step = 0; step < 300; step++) {
    if (step === 60) await execute({ kind: "deletePrefix", prefix: "u/x", limit: 1_000 });
    await execute(random.pick(generators)());
    replica.advanceTime();
  }
  await replica.snapshot();
}

export async function storeLog(run: Run): Promise<void> {
  const { machines: { Sessions, KvMachine }, random, clusterVersion } = run;
  const create = () => new Sessions(new KvMachine(smallLimits), { maxSessions: 4 });
  for (const isBootstrapped of [false, true]) {
    const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
    const set = (setting: Operation) => replica.apply({ kind: "plain", commands: [setting] });
    const commands = new StoreCommands(run);
    if (isBootstrapped) replica.bootstrap();
    for (let step = 0; step < 600; step++) {
      if (step === 200) await set({ kind: "keepVersions", above: random.integer(50) });
      if (step === 400 && clusterVersion >= 7) await set({ kind: "countMemory" });
      if (step % 50 === 49) await set({ kind: "setQuota", bytes: random.pick([1, 3_000, 9_000, 2 ** 31, 2 ** 31]) });
      const command = commands.next(replica.nowMs);
      commands.observe(command, await replica.apply(command));
      replica.advanceTime();
    }
    for (const command of beyondLimits) await replica.apply(command);
    await replica.snapshot();
  }
  if (clusterVersion >= 8) await exceedAllowances(run);
  if (clusterVersion < 9) return;
  for (const dataBytes of [0, 50_000]) await exceedRecordLimits(run, dataBytes);
  if (clusterVersion < 10) return;
  // A compact store refuses an earlier version.
  for (const firstVersion of clusterVersion < 12 ? [9, 10] : [clusterVersion]) {
    await exceedRecoveryOffset(run, firstVersion);
  }
  if (clusterVersion >= 11) await keepIndexes(run);
  if (clusterVersion >= 12) await compactStoreLog(run);
}
