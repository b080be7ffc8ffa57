/**
 * A node of the app that `trial.ts` fills: `node.ts MODULE_URL OPTIONS_AS_JSON`.
 *
 * @module
 */
import type * as Balsa from "../../../mod.ts";
import { reportRegularly } from "./report.ts";

/** A range of keys, and the size of each value. */
interface Batch {
  readonly from: number;
  readonly count: number;
  readonly bytes: number;
}

const [moduleUrl = "", options = ""] = Deno.args;
const { replicate, ReplicatedMap }: typeof Balsa = await import(moduleUrl);

function fill(target: { set(key: number, value: string): unknown }, { from, count, bytes }: Batch): void {
  for (let key = from; key < from + count; key++) target.set(key, String(Date.now()).padEnd(bytes, "x"));
}

export const app = await replicate({
  ...JSON.parse(options) as { dataDir: string },
  state: () => ({ visits: 0, map: new ReplicatedMap<number, string>(), plain: new Map<number, string>() }),
  commands: {
    map: ({ map }, batch: Batch) => fill(map, batch),
    plain: ({ plain }, batch: Batch) => fill(plain, batch),
    remove({ map, plain }, count: number) {
      for (let key = 0; key < count; key++) {
        map.delete(key);
        plain.delete(key);
      }
    },
    visit: (state) => ++state.visits,
    size: ({ map, plain }) => map.size + plain.size,
  },
});

reportRegularly(app);
