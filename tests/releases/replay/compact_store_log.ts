/**
 * What cluster version 12 adds to the seeded log of a store.
 *
 * @module
 */
import type { Operation } from "../../../kv/operations/mod.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import type { SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { Replica, type Run } from "./replica.ts";
import { type StoreCommand, StoreCommands } from "./store_commands.ts";

const put = (key: string, value: string) => ({ kind: "put", key, value } as const);

/** Declares a unique index for each field. */
function declare(name: string, ...fields: string[]): Operation {
  const indexes = JSON.stringify(fields.map((field) => ({ fields: [field], unique: true })));
  return { kind: "declareIndexes", key: `${name}/`, indexes, change: "add" };
}

function bootstrapStore(run: Run) {
  const create = () => new run.machines.Sessions(new run.machines.KvMachine());
  const replica = new Replica<StoreCommand, SessionResult<Outcome>, ReturnType<typeof create>>(run, create);
  replica.bootstrap();
  return { replica, execute: (...commands: Operation[]) => replica.apply({ kind: "plain", commands }) };
}

/**
 * Switches a store with every kind of data from version 11, and then raises its quota beyond 2 GiB. The transcript has
 * the charge after each command, because a refusal shows a different charge only at the edge of the quota.
 */
async function switchFromVersion11(run: Run): Promise<void> {
  const { replica, execute } = bootstrapStore({ ...run, clusterVersion: 11 });
  const commands = new StoreCommands(run);
  await execute(declare("users", "email"));
  for (let step = 0; step < 400; step++) {
    if (step === 200) replica.switchTo(run.clusterVersion);
    if (step % 10 === 9) await execute(put(`users/${step}`, JSON.stringify({ email: `${step}@é` })));
    const command = commands.next(replica.nowMs);
    commands.observe(command, await replica.apply(command));
    run.transcript.write("charge", replica.machine.inner.stateBytes);
    replica.advanceTime();
  }
  await execute({ kind: "setQuota", bytes: 2 ** 36 });
  await replica.snapshot({ restarts: true });
  await replica.snapshot();
}

/** Continues a sweep of foreign keys that began in version 11, and declares new collections over such keys. */
async function spareForeignKeys(run: Run): Promise<void> {
  const { replica, execute } = bootstrapStore({ ...run, clusterVersion: 11 });
  const then = Array.from({ length: 5_000 }, (_, at) => put(`old@i/own/${at}`, "foreign"));
  await execute({ kind: "transaction", comparisons: [], then, else: [] }, declare("old", "email"));
  replica.switchTo(run.clusterVersion);
  await execute({ kind: "buildIndexes", key: "old/" });
  await execute(put("a@i/own/key", "foreign"), declare("a", "email"));
  await execute(put("b@meta/own", "foreign"), declare("b", "email"));
  await replica.snapshot();
}

/** Writes, and then builds an index over, long integers that are equal and that only round to the same number. */
async function collideLongIntegers(run: Run): Promise<void> {
  const { replica, execute } = bootstrapStore(run);
  const [one, rounded] = ['{"n":9007199254740992}', '{"n":9007199254740993}'];
  await execute(declare("a", "n"), put("a/1", one), put("a/2", one), put("a/3", rounded));
  await execute(put("b/1", one), put("b/2", rounded), declare("b", "n"), { kind: "buildIndexes", key: "b/" });
  await replica.snapshot();
}

/** Fills three indexes in one walk, with a restart after each step. The second fails at the last record. */
async function buildJointly(run: Run): Promise<void> {
  const { replica, execute } = bootstrapStore(run);
  const then = Array.from({ length: 2_000 }, (_, at) => put(`u/${at}`, JSON.stringify({ a: at, b: at, c: at })));
  await execute({ kind: "transaction", comparisons: [], then, else: [] }, put("u/last", '{"b":0}'));
  await execute(declare("u", "a", "b", "c"));
  for (let step = 0; step < 6; step++) {
    await replica.snapshot({ restarts: true });
    await execute({ kind: "buildIndexes", key: "u/" });
  }
}

export async function compactStoreLog(run: Run): Promise<void> {
  await switchFromVersion11(run);
  await spareForeignKeys(run);
  await collideLongIntegers(run);
  await buildJointly(run);
}
