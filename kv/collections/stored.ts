/**
 * Opens a collection for a tool that lacks its declaration. The store knows an index only by its fields, so they are its
 * name here, as in "project,updated".
 *
 * @module
 */
import { loadState } from "./builder.ts";
import { Call } from "./call.ts";
import { checkName } from "./declaration.ts";
import { Handle, indexOf } from "./handle.ts";
import { askRange } from "./queries.ts";
import { allIds } from "./ranges.ts";
import { typed } from "./schema.ts";
import type { CallOptions, KeyCalls } from "../client/mod.ts";
import type { Definition } from "../state/collections/index_keys.ts";

/** Returns a collection with the ready indexes of its catalog, or null if it has no catalog. */
export async function openStored(clerk: KeyCalls, name: string, options: CallOptions = {}): Promise<Handle | null> {
  checkName(clerk, name);
  const { catalog } = await loadState(new Call(clerk, options), { name });
  return catalog && storedHandle(clerk, name, catalog.indexes.filter(({ kept }) => kept));
}

/** For a token that cannot read the catalog: returns a collection with the ready index of these fields, if it has one. */
export async function openByIndex(
  clerk: KeyCalls,
  name: string,
  fields: readonly string[],
  options: CallOptions = {},
): Promise<Handle> {
  const call = new Call(clerk, options);
  for (const unique of fields.length > 0 ? [true, false] : []) {
    const handle = storedHandle(clerk, name, [{ fields, unique }]);
    const noEntries = { ...allIds, index: indexOf({ fields, unique }, null), to: "" };
    if (await askRange(call, handle, noEntries) !== null) return handle;
  }
  return storedHandle(clerk, name, []);
}

/** Its calls never declare or build anything: one that needs an index which the store lacks rejects with "invalid". */
export function storedHandle(clerk: KeyCalls, name: string, indexes: readonly Definition[]): Handle {
  return new Handle(clerk, name, typed(), indexes.map((index) => indexOf(index, index.fields.join())), false);
}
