/**
 * The reads of single records and unique values within a transaction: what the store has, changed by its own writes.
 *
 * @module
 */
import type { Attempt } from "./attempt.ts";
import { ensureIndexes, loadState } from "./builder.ts";
import { invalid } from "./errors.ts";
import { type Handle, type Index, indexOf } from "./handle.ts";
import { entriesIn } from "./own_writes.ts";
import { find, type Found } from "./queries.ts";
import { type Range, rangeAt } from "./ranges.ts";
import { taken } from "./requests.ts";
import { ClerkError, type Value } from "../client/mod.ts";
import { findIndex } from "../state/collections/catalog.ts";
import { specOf } from "../state/collections/index_keys.ts";
import { labelOf, longIntegerProblem } from "../state/collections/refusals.ts";
import { differInDigits } from "../state/indexing/long_integers.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

export function getInTx(tx: Attempt, handle: Handle, id: string): Promise<Value | null> {
  const reading = tx.read(handle.records + id);
  return tx.inTurn(async () => {
    const stored = await reading;
    const own = tx.writesIn(handle).byId.get(id);
    return own === undefined ? stored : own.next;
  }, true);
}

/** A unique value of the record whose JSON is `next`, and the store's record with that value, if any. */
type Lookup = { readonly index: Index; readonly range: Range; readonly next: string; readonly found: Found };

/** Looks up the unique values that a record gains. `old` is its current JSON. */
export async function lookUp(
  tx: Attempt,
  handle: Handle,
  id: string,
  next: string,
  old: Value | null,
): Promise<Lookup[]> {
  const lookups: Promise<Lookup>[] = [];
  for (const index of await uniqueIndexesOf(tx, handle)) {
    const held = new Set(entriesIn(index, id, old).map(({ key }) => key));
    for (const { key, isUnique } of entriesIn(index, id, next)) {
      if (!isUnique || held.has(key)) continue;
      const range = rangeAt(index, key);
      const finding = tx.once(`@${handle.name}@${index.spec}${key}`, () => find(tx.call, handle, range));
      lookups.push(finding.then((found) => ({ index, range, next, found })));
    }
  }
  return await Promise.all(lookups);
}

/** Throws if another record has one of these values. A free one needs no guard, because the store checks it again. */
export function checkFree(tx: Attempt, handle: Handle, id: string, lookups: readonly Lookup[]): void {
  const writes = tx.writesIn(handle);
  for (const { index, range, next, found: { entries: [stored] } } of lookups) {
    let holder = writes.overlayOf(index).added.within(range).find((own) => own.id !== id)?.id;
    if (holder === undefined && stored !== undefined && !writes.byId.has(handle.idOf(stored.key))) {
      tx.saw(stored.key, stored);
      holder = handle.idOf(stored.key);
    }
    if (holder === undefined || holder === id) continue;
    const label = labelOf(index);
    const held = (writes.byId.get(holder)?.next ?? stored?.value) as Value;
    if (differInDigits(index, { id, value: next }, { id: holder, value: held })) {
      throw invalid(`Cannot store ${quote(id)}: ${longIntegerProblem(label)}`);
    }
    throw taken(handle, id, index.name ?? label, label, holder);
  }
}

/** Starts a check of each write's unique values, unless its call has done that. All writes count, so a swap passes. */
function missedChecks(tx: Attempt): Promise<void>[] {
  return (tx.options.isChecked ? [] : tx.handles).flatMap((handle) =>
    [...tx.writesIn(handle).byId].map(async ([id, { stored, next }]) => {
      if (next !== null) checkFree(tx, handle, id, await lookUp(tx, handle, id, next, stored));
    })
  );
}

/** Whether a write would have failed with "taken" if the attempt had looked up its unique values. */
export async function hasMissedDuplicate(tx: Attempt): Promise<boolean> {
  const outcomes = await Promise.allSettled(missedChecks(tx));
  return outcomes.some((one) => one.status === "rejected" && one.reason?.code === "taken");
}

/** Builds the indexes that the commit needs, and throws if the store would refuse it as "taken". */
export async function prepareCommit(tx: Attempt): Promise<void> {
  await Promise.all([...tx.needs].map(([handle, indexes]) => uniqueIndexesOf(tx, handle, indexes)));
  await Promise.all(missedChecks(tx));
}

/** Returns all unique indexes that bind a write, also those of other programs. Builds the declared ones. */
export async function uniqueIndexesOf(tx: Attempt, handle: Handle, needed = handle.unique): Promise<Index[]> {
  const catalog = await tx.once(`@${handle.name}`, async () => {
    try {
      return (await loadState(tx.call, handle)).catalog;
    } catch (error) {
      // The token may cover only the records.
      if (error instanceof ClerkError && error.code === "forbidden") return null;
      throw error;
    }
  });
  if (catalog === null || needed.some((index) => !findIndex(catalog, index)?.kept)) {
    await tx.once(`@${handle.name}@@${needed.map(({ spec }) => spec)}`, () => ensureIndexes(tx.call, handle, needed));
  }
  const isForeign = (spec: string): boolean => handle.unique.every((index) => index.spec !== spec);
  const foreign = (catalog?.indexes ?? []).filter((stored) => stored.unique && isForeign(specOf(stored)));
  return [...handle.unique, ...foreign.map((stored) => indexOf(stored, null))];
}
