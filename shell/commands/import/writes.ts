/**
 * Writes the entries of an import to the store.
 *
 * @module
 */
import { Clerk, ClerkError, maxSmallTransactionOperations, type OpenKvEntry } from "../../../kv/internal.ts";
import { CommandFailed } from "../../common/failure.ts";
import { call, type CallOptions, type ShellContext } from "../../common/session.ts";
import { ImportedCollections } from "./collections.ts";
import { type ImportedEntry, type ImportedKey, ttlAt } from "./entries.ts";

/** A batch fits into a transaction of any cluster version. */
const batchKeys = maxSmallTransactionOperations;
/** Together, they have 2,048 keys, the maximum number of calls that a Clerk has in flight. */
const maxBatches = 16;
/**
 * Maximum total length of the values in a batch. The client of a sharded store sends all in-flight batches to the
 * replica groups at once, so without this limit, large values could overload a group's servers.
 */
const maxBatchLength = 256 * 1024;

/** Groups the writes of an import into batches, several of which are in flight. */
export class Writes {
  /** Number of written entries. */
  done = 0;
  /** Errors of failed batches. */
  readonly failures: unknown[] = [];
  /** Number of written keys that expire. */
  expiring = 0;
  /** Number of keys that were skipped, because their time of expiry has passed. */
  expired = 0;
  readonly #collections = new ImportedCollections();
  readonly #context: ShellContext;
  readonly #maxBatches: number;
  readonly #inFlight = new Set<Promise<void>>();
  #keys: ImportedKey[] = [];
  #openKvEntries: OpenKvEntry[] = [];
  #batchLength = 0;

  /** With `isOrdered`, a key may come twice, so a batch waits for the one before it. */
  constructor(context: ShellContext, isOrdered: boolean) {
    this.#context = context;
    this.#maxBatches = isOrdered ? 1 : maxBatches;
  }

  /** Queues the entries and sends full batches. Stops after the first failure. */
  async add(entries: readonly ImportedEntry[]): Promise<void> {
    for (const entry of entries) {
      if (this.failures.length > 0) return;
      if ("openKv" in entry) this.#openKvEntries.push(entry.openKv);
      else this.#keys.push(entry);
      this.#batchLength += ("openKv" in entry ? entry.openKv.data : entry.value).length;
      if (this.#keys.length + this.#openKvEntries.length < batchKeys && this.#batchLength < maxBatchLength) continue;
      this.#send();
      if (this.#inFlight.size >= this.#maxBatches) await Promise.race(this.#inFlight);
    }
  }

  /** Sends the last batch, and waits for all batches and for the indexes of collections. */
  async end(): Promise<void> {
    this.#send();
    await Promise.all(this.#inFlight);
    await this.#collections.finish(this.#context, (entry) => this.#stored(entry))
      .catch((error) => this.failures.push(error));
  }

  #send(): void {
    const nowMs = this.#context.clerk.clock.wallMs();
    const keys = this.#keys.filter(({ expiresAtMs = Infinity }) => expiresAtMs > nowMs);
    this.expired += this.#keys.length - keys.length;
    const openKvEntries = this.#openKvEntries;
    this.#keys = [];
    this.#openKvEntries = [];
    this.#batchLength = 0;
    const write = (options: CallOptions): Promise<void> =>
      allDone([this.#putKeys(keys, options), this.#putOpenKvEntries(openKvEntries, options)]);
    const written = call(this.#context, "import", "", write).catch((error) => void this.failures.push(error))
      .finally(() => this.#inFlight.delete(written));
    this.#inFlight.add(written);
  }

  async #putKeys(keys: readonly ImportedKey[], options: CallOptions): Promise<void> {
    const { clerk } = this.#context;
    const ttlOf = (entry: ImportedKey): number | undefined => ttlAt(entry, clerk.clock.wallMs());
    // One transaction costs both sides much less than its puts. On shards, it could not span them.
    if (clerk instanceof Clerk && keys.length > 1) {
      const then = keys.map((entry) => ({
        kind: "put" as const,
        key: entry.key,
        value: entry.value,
        ttlMs: ttlOf(entry),
      }));
      try {
        await clerk.transaction({ then }, options);
        return keys.forEach((entry) => this.#stored(entry));
      } catch (error) {
        // It has changed nothing. The puts store what they can, and name the key that is refused.
        if (!(error instanceof ClerkError) || error.code === "unknown") throw error;
      }
    }
    await allDone(keys.map((entry) =>
      clerk.put(entry.key, entry.value, { ...options, ttlMs: ttlOf(entry) }).then(
        () => this.#stored(entry),
        (error) => {
          if (!this.#collections.postpones(entry, error)) throw error;
        },
      )
    ));
  }

  async #putOpenKvEntries(entries: readonly OpenKvEntry[], options: CallOptions): Promise<void> {
    const { clerk } = this.#context;
    if (entries.length === 0) return;
    if (!(clerk instanceof Clerk)) {
      throw new CommandFailed(
        "Cannot import Deno.openKv keys into a sharded store: a sharded store does not support Deno.openKv",
      );
    }
    await clerk.putOpenKvEntries(entries, options);
    this.done += entries.length;
  }

  #stored(entry: ImportedKey): void {
    this.#collections.stored(entry);
    if ((entry.ttlMs ?? entry.expiresAtMs) !== undefined) this.expiring++;
    this.done++;
  }
}

/** Like `Promise.all`, but also waits for the other writes if one fails, so that those are counted. */
async function allDone(writes: readonly Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(writes)).find((write) => write.status === "rejected");
  if (failed !== undefined) throw failed.reason;
}
