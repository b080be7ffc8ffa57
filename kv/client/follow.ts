/**
 * Follows one key: a watch that yields the current value and then each change, in the form that reads return.
 *
 * @module
 */
import type { Watch, WatchEvent } from "./watch.ts";
import type { ReadResult } from "../state/store.ts";
import { valuesEqual } from "../values.ts";

const missing: ReadResult = { value: "", version: 0 };

/** Yields the key's value and version, then again after each change. `begin` makes a watch that starts with a snapshot. */
export async function* follow(begin: () => Watch): AsyncIterableIterator<ReadResult> {
  await using watch = begin();
  let last: ReadResult | null = null;
  for await (const event of watch) {
    const state = stateOf(event);
    // A later snapshot replaces forgotten changes, which may not have been to this key.
    const isKnown = event.kind === "snapshot" && state.version === last?.version &&
      valuesEqual(state.value, last.value);
    last = state;
    if (!isKnown) yield state;
  }
}

function stateOf(event: WatchEvent): ReadResult {
  if (event.kind === "delete") return missing;
  const { value, version } = event.kind === "put" ? event : event.entries[0] ?? missing;
  return { value, version };
}
