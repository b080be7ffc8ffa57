/**
 * The first release with queues, whose workers may share a queue with today's.
 *
 * @module
 */
import { gunzipSync } from "node:zlib";
import type { Clients } from "./store.ts";

/** Relative to the repository root. */
export const releasedBundle = "tests/releases/0.12.0/bundle.js.gz";

let clients: Promise<Clients> | undefined;

/** Loads the release's clients, once. Call it outside a simulation, because it does real I/O. */
export function releasedClients(): Promise<Clients> {
  clients ??= load();
  return clients;
}

async function load(): Promise<Clients> {
  const code = gunzipSync(await Deno.readFile(new URL(`../../../${releasedBundle}`, import.meta.url)));
  const url = URL.createObjectURL(new Blob([new Uint8Array(code)], { type: "text/javascript" }));
  return await import(url);
}
