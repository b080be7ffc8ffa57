/**
 * Adds the existing records to a building index, a page at a time. Any number of processes may do so at once, and any
 * may die: the progress is in the store.
 *
 * Each batch compares the catalog and its records, so it never adds an outdated entry. A record that has changed since
 * its page was read is skipped, because its writer has indexed it. So a busy record cannot hold up the build.
 *
 * @module
 */
import { Attempt, type Commit, guardOf, readAll, storedOf } from "./attempt.ts";
import type { Call } from "./call.ts";
import { type Catalog, isSame, type State } from "./catalog.ts";
import { type Index, parseObject } from "./layout.ts";
import { checkFree } from "./writes.ts";
import { type RangeEntry, step } from "../client/mod.ts";
import { maxTransactionOperations } from "../limits.ts";

/** `index` is a building one of `state`. */
type Build = { readonly call: Call; readonly catalog: Catalog; readonly state: State; readonly index: Index };
type Batch = readonly (RangeEntry & { readonly id: string })[];

/**
 * Indexes the next page, and saves the progress. After the last page, marks the index ready. Returns the number of
 * records that are done. Throws if a record does not fit the index.
 */
export async function fillPage(build: Build): Promise<number> {
  const { call, catalog, state, index } = build;
  const { layout } = catalog;
  const progressKey = `${layout.prefixOf(index)}~progress`;
  const saved = storedOf(await call.clerk.getWithVersion(progressKey, call.limits()));
  const { after = "", done = 0 } = (parseObject(saved) ?? {}) as { after?: string; done?: number };
  const page = await call.clerk.range({ prefix: layout.records, cursor: layout.records + after, ...call.limits() });
  const records = layout.recordsIn(page.entries);

  // With one entry each, so many records fit into a transaction. A unique entry takes a third step.
  const size = index.unique ? 40 : 60;
  const batches: Promise<boolean>[] = [];
  for (let at = 0; at < records.length; at += size) batches.push(fill(build, records.slice(at, at + size)));
  if ((await Promise.all(batches)).includes(false)) return done;

  if (page.cursor === null) {
    // A rebuilt index replaces its predecessor in one commit, so that a unique value is never unprotected.
    const kept = state.indexes.filter((other) => other === index || !isSame(other, index));
    const next = kept.with(kept.indexOf(index), { ...index, ready: true });
    await catalog.replace(call, state, next, step.delete(progressKey));
  } else {
    const compare = [guardOf(layout.catalog, state.stored), guardOf(progressKey, saved)];
    const progress = { after: page.cursor.slice(layout.records.length), done: done + records.length };
    await call.clerk.transaction({ compare, then: [step.putJson(progressKey, progress)] }, call.limits());
  }
  return done + records.length;
}

/** Returns false if the catalog has changed. */
async function fill(build: Build, batch: Batch): Promise<boolean> {
  const { call, catalog, state } = build;
  if (batch.length === 0) return true;
  const steps = await stepsOf(build, batch);
  if (steps !== null && steps.compare.length + steps.then.length > maxTransactionOperations) {
    const half = batch.length >> 1;
    return await fill(build, batch.slice(0, half)) && await fill(build, batch.slice(half));
  }
  if (steps !== null && await call.clerk.transaction(steps, call.limits())) return true;

  const now = await readAll(call, [...batch.map(({ key }) => key), catalog.layout.catalog]);
  if (now.map(storedOf).at(-1) !== state.stored) return false;
  return await fill(build, batch.filter(({ version }, at) => version === now[at]?.version));
}

/** Returns the transaction that adds a batch's entries; null if what it has read is already outdated. */
async function stepsOf({ call, catalog, state, index }: Build, batch: Batch): Promise<Commit | null> {
  const { layout } = catalog;
  const tx = new Attempt(call, true);
  tx.guess(layout.catalog, state.stored);
  for (const { key, value, version } of batch) tx.guess(key, value, version);
  try {
    // All indexes count towards a record's limit.
    const entries = batch.flatMap(({ id, value }) =>
      layout.entriesOf(state.indexes, layout.parse(id, value)).map((entry) => ({ ...entry, id }))
    ).filter((entry) => entry.index === index);
    await tx.read(...entries.filter(({ isUnique }) => isUnique).map(({ key }) => key));
    for (const entry of entries) {
      if (entry.isUnique) await checkFree(tx, catalog, entry, entry.id);
      tx.write(entry.key, entry.id);
    }
    return tx.toCommit();
  } catch (error) {
    if (await tx.changedKey() === undefined) throw error;
    return null;
  }
}
