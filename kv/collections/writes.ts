/**
 * Changes a record together with its entries, in all indexes of the catalog.
 *
 * @module
 */
import type { Attempt } from "./attempt.ts";
import type { Catalog } from "./catalog.ts";
import { CollectionError } from "./errors.ts";
import { type Entry, hasKey, parseObject } from "./layout.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** Null deletes the record. Nothing is written until all checks have passed, because a transaction may catch errors. */
export async function writeRecord(tx: Attempt, catalog: Catalog, id: string, json: string | null): Promise<void> {
  const { layout } = catalog;
  const [catalogJson = null, stored = null] = await tx.read(layout.catalog, layout.records + id);
  const { indexes } = catalog.adopt(catalogJson);
  const oldEntries = layout.storedEntries(indexes, id, parseObject(stored));
  // The entries come from the JSON, in which a Date is a string.
  const newEntries = json === null ? [] : layout.entriesOf(indexes, layout.parse(id, json));
  const removed = oldEntries.filter(({ key }) => !hasKey(newEntries, key));
  // The backfill may not have reached the record, and will now skip it.
  const added = newEntries.filter(({ key, index }) => !index.ready || !hasKey(oldEntries, key));

  for (const { key, isUnique } of removed) if (isUnique) tx.guess(key, id);
  for (const { key, isUnique } of added) if (isUnique) tx.guess(key, null);
  await tx.read(...[...removed, ...added].filter(({ isUnique }) => isUnique).map(({ key }) => key));
  for (const entry of added) if (entry.isUnique) await checkFree(tx, catalog, entry, id);

  for (const { key, isUnique } of removed) {
    // While a unique index is building, the entry may belong to a duplicate.
    if (!isUnique || (await tx.read(key))[0] === id) tx.write(key, null);
  }
  for (const { key } of added) tx.write(key, id);
  tx.write(layout.records + id, json);
}

/** Throws if another record has a unique entry. One whose record has lost the value in an edit by hand is free. */
export async function checkFree(tx: Attempt, catalog: Catalog, { key, index }: Entry, id: string): Promise<void> {
  const { layout } = catalog;
  const [holder] = await tx.read(key);
  if (typeof holder !== "string" || holder === id) return;
  const [stored = null] = await tx.read(layout.records + holder);
  if (!hasKey(layout.storedEntries([index], holder, parseObject(stored)), key)) return;
  const problem = `${quote(layout.records + holder)} has the same ${index.fields.join(" and ")}`;
  throw new CollectionError("taken", `Cannot store ${quote(id)}: ${problem}`, { index: catalog.nameOf(index), holder });
}
