/**
 * Recognizes the *internal keys* of collections: everything that a collection stores besides its records. Only their
 * form identifies them, because they may be read before their catalog, without it, or after it is gone. Replicated.
 *
 * @module
 */
import type { Value } from "../../values.ts";

/** Its group is the folder of the entry's index. */
const entryKey = /^([^@]+@i\/[0-9a-z]{1,8}\/)(?:-|b[01]|n[0-9a-f]*|s[^#]*)#/;
/** Release 0.15 kept the progress of a build in the index's folder. */
const progressKey = /^[^@]+@(?:meta\/progress|i\/[0-9a-z]{1,8}\/~progress)$/;
const catalogKey = /^[^@]+@meta\/catalog$/;
const migrationKey = /^[^@]+@migrations\//;

const progressValue = /^\{"(?:tag|after)":.*"done":\d/s;
const catalogValue = /^\{"format":\d+,"indexes":\[/;

/** If a key and its value are an index entry, returns the prefix of all entries of that index; otherwise null. */
export function folderOfEntry(key: string, value: Value): string | null {
  const folder = entryKey.exec(key)?.[1];
  if (folder === undefined || typeof value !== "string" || value.includes("/")) return null;
  return key.endsWith("#") || key.endsWith(`#${value}`) ? folder : null;
}

/** Whether a key can be computed from a collection's records: an index entry, or the progress of a build. */
export function isDerived(key: string, value: Value): boolean {
  return folderOfEntry(key, value) !== null || (progressKey.test(key) && matches(progressValue, value));
}

/** Whether a key is derived, a catalog, or the position of a migration. */
export function isInternal(key: string, value: Value): boolean {
  if (!key.includes("@")) return false;
  if (catalogKey.test(key)) return matches(catalogValue, value);
  return migrationKey.test(key) ? matches(progressValue, value) : isDerived(key, value);
}

/** Like {@link isInternal}, for a key whose value is unknown. */
export function mayBeInternal(key: string): boolean {
  return key.includes("@") && [entryKey, progressKey, catalogKey, migrationKey].some((form) => form.test(key));
}

const matches = (form: RegExp, value: Value): boolean => typeof value === "string" && form.test(value);
