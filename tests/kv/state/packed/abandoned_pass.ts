/**
 * Abandons a pass, and exits once the slab that only it could read is freed. Requires `--v8-flags=--expose-gc`.
 *
 * @module
 */
import { packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { reachableBytes } from "../../../lab/memory/reachable_bytes.ts";
import { until } from "../../../support/until.ts";

const slabs: Uint8Array[] = [];
const map = packedMap<true>({ sizeOf: () => 100, write: (_, bytes) => void slabs.push(bytes), read: () => true });

function abandon(): void {
  const keys = Array.from({ length: 128 }, (_, at) => String(at));
  for (const key of keys) map.set(key, true);
  map.singlePass();
  for (const key of keys) map.delete(key);
}

abandon();
await until("the slab to be freed", () => {
  reachableBytes();
  return slabs[0]?.length === 0;
});
