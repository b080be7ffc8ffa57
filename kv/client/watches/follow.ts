/**
 * Follows one key. This is a watch that yields the current value and then each new value, as a `ReadResult`.
 *
 * @module
 */
import type { Watch, WatchEvent } from "./watch.ts";
import type { ReadResult } from "../../state/store.ts";
import { copyOfValue, valuesEqual } from "../../values.ts";
import { cancellable } from "../../../raft/common/async/cancellable.ts";

const missing: ReadResult = { value: "", version: 0 };

/**
 * Yields the key's value and version, initially and after each change. `createWatch` must return a watch whose first
 * event is a snapshot.
 */
export function follow(createWatch: () => Watch): AsyncIterableIterator<ReadResult> {
  return cancellable((ended) => statesOf(createWatch, ended));
}

async function* statesOf(createWatch: () => Watch, ended: AbortSignal): AsyncGenerator<ReadResult> {
  const watch = createWatch();
  ended.addEventListener("abort", () => void watch.return());
  let last: ReadResult | null = null;
  for await (const event of watch) {
    const state = stateOf(event);
    // If the servers have discarded changes that the watch has not read yet, the watch yields another snapshot. Skip
    // that snapshot if the key's value and version are unchanged.
    const isUnchanged = event.kind === "snapshot" && state.version === last?.version &&
      valuesEqual(state.value, last.value);
    last = state;
    if (!isUnchanged) yield { ...state, value: copyOfValue(state.value) };
  }
}

function stateOf(event: WatchEvent): ReadResult {
  if (event.kind === "delete") return missing;
  const { value, version } = event.kind === "put" ? event : event.entries[0] ?? missing;
  return { value, version };
}
