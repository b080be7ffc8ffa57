/**
 * Deno KV's queue, on a local file. Its concurrency cannot be set.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import { jobData, serve } from "./workloads.ts";

const open = async (): Promise<Deno.Kv> => Deno.openKv(`${await Deno.makeTempDir()}/kv`);
let kv = await open();

await serve({
  add: () => kv.enqueue(jobData),
  put: () => kv.set(["key"], jobData.text),
  work(handler) {
    const listening = kv.listenQueue(handler);
    // Only a close stops a listener.
    return async () => {
      kv.close();
      await listening;
      kv = await open();
    };
  },
});
