/**
 * Drops unfinished iterators that follow one signal, and fails if they stay in memory, or if a garbage collection
 * detaches a call that still waits. Requires `--v8-flags=--expose-gc`.
 *
 * @module
 */
import { assertEquals, assertLess } from "@std/assert";
import { KvServer } from "../../mod.ts";
import { reachableBytes } from "../lab/memory/reachable_bytes.ts";

await using server = await KvServer.inMemory();
const clerk = server.clerk();
await Promise.all(["a", "b"].map((key) => clerk.put(key, "")));
const stop = new AbortController();
const { signal } = stop;

/** Weak references hold their targets until the end of the task. */
async function collect() {
  await new Promise((resolve) => setTimeout(resolve));
  return reachableBytes();
}

const count = 2_000;

async function bytesAfterDropping() {
  for (let dropped = 0; dropped < count; dropped++) await clerk.scan({ signal }).next();
  return await collect();
}

const codeOf = (error) => error.code;
const watching = clerk.watch({ key: "quiet" }, { signal }).next().catch(codeOf);
const { promise: leads, resolve: onLead } = Promise.withResolvers();
// Only the listener refers to this work's signal.
const leading = clerk.election("led").lead((lead) =>
  new Promise((resolve) => {
    lead.signal.addEventListener("abort", () => resolve("aborted"));
    onLead();
  }), { signal });
await leads;

const before = await bytesAfterDropping();
const growth = await bytesAfterDropping() - before;
// An empty weak reference stays until the next sweep, and tables grow. A signal that stays takes over a kilobyte.
assertLess(growth / count, 400);

stop.abort();
const timer = setTimeout(() => Deno.exit(1), 30_000);
assertEquals([await watching, await leading], ["aborted", "aborted"]);
clearTimeout(timer);
