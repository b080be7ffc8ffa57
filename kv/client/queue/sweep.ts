/**
 * Ends the claims that nobody is running. Finding dead workers costs one read for each worker, and no write.
 *
 * @module
 */
import type { WorkerContext } from "./context.ts";
import type { Marker } from "./layout.ts";
import { ClerkError } from "../errors.ts";
import type { CallOptions, Listing } from "../options.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";

/** How many claims are ended at a time. Each record can have 1 MiB. */
const batchClaims = 32;

const deathMessage = "its worker died or lost its lease";

/** Fails the attempts of the workers whose locks are free, and deletes their keys. */
export async function sweepDeadWorkers(context: WorkerContext, signal: AbortSignal): Promise<void> {
  const { clerk, keys, claims, report } = context;
  const limits = { signal, timeoutMs: Infinity };
  for (const worker of await knownWorkers(context, limits)) {
    const { token } = await clerk.lockState(keys.workers + worker, limits);
    if (token !== 0) continue;
    await forEachClaim(context, worker, limits, async (marker) => {
      if (!await claims.fail(await claims.read(marker), deathMessage, "crash")) return;
      report(
        new ClerkError("lockLost", `An attempt at job ${quote(keys.idOf(marker.key))} has failed: ${deathMessage}`),
      );
    });
    await clerk.delete(keys.workers + worker, limits);
  }
}

/**
 * Releases the claims of a living worker that are not among the keys in `active`. Their outcome was unknown to it, or a
 * restore has brought them back.
 */
export async function sweepOwnClaims(
  context: WorkerContext,
  worker: string,
  active: ReadonlyMap<string, unknown>,
  signal: AbortSignal,
): Promise<void> {
  const { claims } = context;
  // A claim that ends during the scan needs no release.
  const activeBefore = new Set(active.keys());
  await forEachClaim(context, worker, { signal, timeoutMs: Infinity }, async (marker) => {
    if (!activeBefore.has(marker.key) && !active.has(marker.key)) await claims.release(await claims.read(marker));
  });
}

/** Returns the workers that have a key or a claim. */
async function knownWorkers({ clerk, keys }: WorkerContext, limits: CallOptions): Promise<Set<string>> {
  const workers = new Set<string>();
  for await (const { key } of clerk.scan({ ...limits, prefix: keys.workers })) {
    workers.add(key.slice(keys.workers.length));
  }
  let cursor: string | null = null;
  do {
    const page: Listing = await clerk.list({ ...limits, prefix: keys.running, cursor });
    for (const folder of page.folders) workers.add(folder.slice(keys.running.length, -1));
    cursor = page.cursor;
  } while (cursor !== null);
  return workers;
}

async function forEachClaim(
  { clerk, keys }: WorkerContext,
  worker: string,
  limits: CallOptions,
  act: (marker: Marker) => Promise<void>,
): Promise<void> {
  const markers = await Array.fromAsync(clerk.scan({ ...limits, prefix: `${keys.running}${worker}/` }));
  for (let at = 0; at < markers.length; at += batchClaims) {
    await Promise.all(markers.slice(at, at + batchClaims).map(act));
  }
}
