/**
 * Changes or deletes all records of a collection, in batches.
 *
 * A migration walks the ids once. Each batch is a transaction that compares the records that it changes, and saves the
 * position in `NAME@migrations/MIGRATION`, as `{"after": ID, "done": COUNT}` with a null at the end. That is a stored
 * format. So no record is changed twice, whoever continues, and no concurrent update is lost.
 *
 * @module
 */
import type { Attempt } from "./attempt.ts";
import { takeStep } from "./builder.ts";
import { batchLimits, isTooMuchWork, lengthOf } from "./bulk.ts";
import { Call } from "./call.ts";
import { CollectionError } from "./errors.ts";
import type { Doc, Handle } from "./handle.ts";
import { find } from "./queries.ts";
import { after, allIds, type Range } from "./ranges.ts";
import { jsonToUpdate } from "./record_json.ts";
import { commit } from "./requests.ts";
import { runAttempts } from "./transact.ts";
import { checkFree, lookUp } from "./tx_reads.ts";
import { isRepeat } from "./writes.ts";
import { type CallOptions, ClerkError, type ReadResult, step, type Value } from "../client/mod.ts";
import { parseObject } from "../state/collections/index_keys.ts";
import { isInternal } from "../state/collections/internal_keys.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/**
 * Settings of `Collection.migrate`. `timeoutMs` applies to each batch. There is no limit by default, so the call waits
 * for a cluster that is starting.
 */
export interface MigrateOptions extends CallOptions {
  /** Called after each batch, with the number of records that are done and an estimate of all. It ends the call if it throws. */
  readonly onProgress?: ((progress: { done: number; total: number }) => unknown) | undefined;
}

type MigrationProgress = { readonly after: string | null; readonly done: number };
type Migration = { readonly handle: Handle; readonly key: string; change(old: Doc): unknown };

const migrationsSuffix = "@migrations/";

const idsAfter = (id: string, limit: number): Range => after({ ...allIds, limit }, id);

/** See `Collection.migrate`. */
export async function migrate(
  handle: Handle,
  name: string,
  change: Migration["change"],
  { onProgress, ...limits }: MigrateOptions,
): Promise<void> {
  const { clerk } = handle;
  const migration = { handle, key: handle.name + migrationsSuffix + name, change };
  let size = batchLimits.records;
  let total: number | undefined;
  for (let isOver = false; !isOver;) {
    const seen = new Set<number>();
    let position: MigrationProgress | null;
    try {
      let runs = 0;
      position = await runAttempts(new Call(clerk, limits, Infinity), async (tx) => {
        // A smaller batch is less likely to meet a concurrent update again.
        if (runs++ > 0) size = Math.ceil(size / 2);
        const saved = positionOf(migration.key, await tx.read(migration.key));
        seen.add(saved.done);
        return saved.after === null ? null : await migrateBatch(tx, migration, saved, size);
      });
    } catch (error) {
      const code = error instanceof ClerkError ? error.code : null;
      // The saved position tells what an unknown outcome was. A call that loses to another instance is not stuck.
      if (code === "unknown" || (code === "timeout" && seen.size > 1)) continue;
      if (!isTooMuchWork(error) || size === 1) throw error;
      size = Math.ceil(size / 4);
      continue;
    }
    if (position === null) return;
    isOver = position.after === null;
    size = Math.min(2 * size, batchLimits.records);
    if (!onProgress) continue;
    total ??= (await find(new Call(clerk, limits, Infinity), handle, allIds)).count;
    await onProgress({ done: position.done, total: isOver ? position.done : Math.max(position.done, total) });
  }
}

function positionOf(key: string, stored: Value | null): MigrationProgress {
  if (stored === null) return { after: "", done: 0 };
  const position = isInternal(key, stored) ? parseObject(stored) : null;
  if (position !== null) return position as MigrationProgress;
  const advice = "move or delete it, or give the migration another name";
  throw new ClerkError("reserved", `Cannot migrate: the key ${quote(key)} is in use; ${advice}`);
}

/** A record that stays as it is needs no comparison: a concurrent update is then as good as a later one. */
async function migrateBatch(
  tx: Attempt,
  migration: Migration,
  saved: MigrationProgress,
  size: number,
): Promise<MigrationProgress> {
  const { handle } = migration;
  const page = await find(tx.call, handle, idsAfter(saved.after as string, size));
  let position = saved;
  let length = 0;
  for (const entry of page.entries) {
    const id = handle.idOf(entry.key);
    const next = await changed(tx, migration, id, entry);
    // The lengths save most comparisons.
    if (next.length !== entry.value.length || !isRepeat(id, next, entry.value)) {
      length += lengthOf(handle, id, next);
      if (length > batchLimits.length && position !== saved) break;
      tx.saw(entry.key, entry);
      if (tx.options.isChecked) checkFree(tx, handle, id, await lookUp(tx, handle, id, next, entry.value));
      tx.write(handle, id, { stored: entry.value, next, ttl: { keepTtl: true } });
    }
    position = { after: id, done: position.done + 1 };
  }
  if (position.done === saved.done + page.entries.length) position = { ...position, after: page.cursor };
  tx.add({ then: [step.putJson(migration.key, position)] });
  return position;
}

async function changed(tx: Attempt, { handle, change }: Migration, id: string, entry: ReadResult): Promise<string> {
  try {
    return await jsonToUpdate(handle, id, entry.value, change);
  } catch (error) {
    // The error counts only if the record is still the same.
    tx.saw(handle.records + id, entry);
    if (!(error instanceof CollectionError)) throw error;
    throw new CollectionError(error.code, `Cannot migrate ${quote(id)}. ${error.message}`, { ...error });
  }
}

/** See `Collection.drop`. The indexes go first, so that the deletion of a record costs no entries. */
export async function drop(call: Call, handle: Handle): Promise<void> {
  while (await takeStep(call, handle, "drop") !== 0);
  for (let last: string | null = ""; last !== null;) {
    const { entries, cursor } = await find(call, handle, idsAfter(last, batchLimits.records));
    await commit(call, { then: entries.map(({ key }) => step.delete(key)) });
    last = cursor;
  }
  for await (const { key, value } of call.clerk.scan({ prefix: handle.name + migrationsSuffix, ...call.limits() })) {
    if (isInternal(key, value)) await call.clerk.delete(key, call.limits());
  }
  // A query may have declared its index again.
  while (await takeStep(call, handle, "drop") !== 0);
}
