/**
 * Measures the memory per key: `deno run --v8-flags=--expose-gc key_memory.ts KEYS VALUE_BYTES` prints a
 * {@link KeyMemory} as JSON. It collects garbage first, so only reachable memory counts.
 *
 * @module
 */
import { Store } from "../../kv/state/store.ts";
import { reachableBytes } from "../lab/memory/reachable_bytes.ts";

/** The output of this program. */
export interface KeyMemory {
  /** Total bytes per key. */
  readonly bytes: number;
  /** Bytes per key, excluding the key and the value themselves. */
  readonly overheadBytes: number;
}

/** Returns a flat string, like a string decoded from the wire. V8 may store a concatenated string as a rope. */
function flat(text: string): string {
  return new TextDecoder().decode(new TextEncoder().encode(text));
}

function measure(keys: number, valueBytes: number): KeyMemory {
  const before = reachableBytes();
  const store = new Store({});
  let ownBytes = 0;
  for (let serial = 0; serial < keys; serial++) {
    const key = flat(`key${serial}`);
    store.put(key, flat(String(serial).padStart(valueBytes, "v")));
    ownBytes += key.length + valueBytes;
  }
  const bytes = (reachableBytes() - before) / keys;
  // Use the store after the measurement, so that it cannot have been garbage collected.
  if (store.entry("key0") === undefined) throw new Error("the store has lost a key");
  return { bytes, overheadBytes: bytes - ownBytes / keys };
}

if (import.meta.main) console.log(JSON.stringify(measure(Number(Deno.args[0]), Number(Deno.args[1]))));
