/**
 * `backfill.ts ADDRESS`: a client that builds both indexes of `users.ts`. Prints a {@link Backfill} as JSON. Needs V8's
 * `--expose-gc`.
 *
 * @module
 */
import process from "node:process";
import { collection } from "../../../kv/collections/mod.ts";
import { Clerk } from "../../../kv/client/mod.ts";
import { declaration, expect } from "./users.ts";

export interface Backfill {
  readonly seconds: number;
  /** The most live heap, at each tenth of an index. */
  readonly heapBytes: number;
  /** The peak of the resident memory. */
  readonly residentBytes: number;
}

declare function gc(): void;

await using clerk = new Clerk(Deno.args, { timeoutMs: 60_000 });
const users = collection(clerk, "users", declaration);
let [heapBytes, lastTenth, pausedMs] = [0, 0, 0];
const startMs = performance.now();
await users.sync({
  onProgress({ done, total }) {
    const tenth = Math.floor(10 * done / total);
    if (tenth === lastTenth) return;
    lastTenth = tenth;
    const pauseMs = performance.now();
    gc();
    heapBytes = Math.max(heapBytes, Deno.memoryUsage().heapUsed);
    pausedMs += performance.now() - pauseMs;
  },
});
const seconds = (performance.now() - startMs - pausedMs) / 1_000;
const residentBytes = 1_024 * process.resourceUsage().maxRSS;
const records = await clerk.count({ prefix: "users/" });
expect(await users.count({ index: "email" }) === records && await users.count({ index: "byTeam" }) === records);
console.log(JSON.stringify({ seconds, heapBytes, residentBytes } satisfies Backfill));
