/**
 * Loads records in batches. One batch is in flight while the next fills, and none is sent before the last has committed.
 * So the stored records are always the first ones of the source.
 *
 * @module
 */
import { ensureIndexes } from "./builder.ts";
import { Call } from "./call.ts";
import { CollectionError } from "./errors.ts";
import { countGuard, type Handle } from "./handle.ts";
import { commit, readAll } from "./requests.ts";
import { type Insert, insertOf, isRepeat, type Ttl, writeAlone } from "./writes.ts";
import { type CallOptions, ClerkError, type TransactionComparison, type TransactionWrite } from "../client/mod.ts";
import type { InternalClerkError } from "../client/errors.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";

/** The size of a batch of `insertMany`, `migrate` and `drop`. */
export const batchLimits = defineThresholds("collectionBatch", {
  records: { normal: 1_000, tiny: 3 },
  /** In UTF-16 units of keys and values, so that its UTF-8 fits into a request. Only a lone record may have more. */
  length: { normal: 384 * 1024, tiny: 200 },
});

/** What a record adds to the length of a batch. Its key is compared and written. */
export const lengthOf = ({ records }: Handle, id: string, json: string): number =>
  2 * (records.length + id.length) + json.length;

/** Whether the store has refused a commit for its work alone, so that its halves may pass. */
export const isTooMuchWork = (error: unknown): boolean =>
  (error as InternalClerkError | null)?.refused?.code === "tooMuchWork";

type Batch = (Insert & { readonly json: string })[];
type OpenBatch = { readonly batch: Batch; readonly ids: Set<string>; length: number };
type Steps = { readonly compare: TransactionComparison[]; readonly then: TransactionWrite[] };
type Options = CallOptions & { readonly ttlMs?: Ttl };

/** Runs the requests of one batch, with the limits that it chooses. */
type BatchRunner = (store: (limits: CallOptions) => Promise<void>) => Promise<void>;

/** One call of `insertMany`, or one import. */
export class Load {
  readonly #handle: Handle;
  readonly #options: Options;
  readonly #runBatch: BatchRunner;
  /** The batch that takes further records; null if there is none. */
  #open: OpenBatch | null = null;
  /** Resolves when the newest batch has been closed and sent. */
  #started: Promise<void> = Promise.resolve();
  /** Resolves when all batches so far are stored. */
  #sending: Promise<void> = Promise.resolve();
  /** Rejects when a batch fails, so that the call does not wait for a slow source. */
  readonly #failure = Promise.withResolvers<never>();
  #hasEnded = false;
  #stored = 0;
  /** The size of the last request. */
  #sent = 0;
  /** It shrinks if the records have many index entries. */
  #maxRecords = batchLimits.records;
  /** False once a batch may have had other records between its ids. */
  #expectsEmptyRanges = true;

  constructor(handle: Handle, options: Options, runBatch: BatchRunner = (store) => store(this.#options)) {
    this.#handle = handle;
    this.#options = { ...options };
    this.#runBatch = runBatch;
  }

  /** The number of records that are stored so far. */
  get stored(): number {
    return this.#stored;
  }

  /** `check` turns an item of the source into a record. */
  async run<Item>(
    source: Iterable<Item> | AsyncIterable<Item>,
    check = (fields: Item): Insert => insertOf(this.#handle, "insert", fields, this.#options.ttlMs),
  ): Promise<number> {
    const { clerk } = this.#handle;
    const reading = Promise.race([this.#read(source, check), this.#failure.promise]);
    const call = new Call(clerk, { signal: this.#options.signal }, Infinity);
    const [read] = await Promise.allSettled([call.wait(reading, "")]);
    this.#hasEnded = true;
    // A batch's failure comes first, because its records precede the one that could not be read.
    const [sent] = await Promise.allSettled([this.#sending]);
    if (sent.status === "rejected") throw this.#errorOf(sent.reason, sent.reason?.code === "unknown" ? this.#sent : 0);
    if (read.status === "rejected") throw this.#errorOf(read.reason, 0);
    return this.#stored;
  }

  async #read<Item>(source: Iterable<Item> | AsyncIterable<Item>, check: (item: Item) => Insert): Promise<void> {
    const handle = this.#handle;
    for await (const item of source) {
      const insert = check(item);
      const json = typeof insert.json === "string" ? insert.json : await insert.json;
      const length = lengthOf(handle, insert.id, json);
      const open = this.#open;
      // Within one commit, both records with an id would find it free.
      const isFull = open !== null &&
        (open.batch.length >= this.#maxRecords || open.length + length > batchLimits.length ||
          open.ids.has(insert.id));
      if (isFull) await this.#started;
      if (this.#hasEnded) return;
      const next = this.#open ?? this.#openBatch();
      next.batch.push(json === insert.json ? insert as Batch[number] : { ...insert, json });
      if (!insert.isNewId) next.ids.add(insert.id);
      next.length += length;
    }
  }

  /** A batch is sent as soon as the one before it has committed, however small it is, so a slow source delays no record. */
  #openBatch(): OpenBatch {
    const open = { batch: [], ids: new Set<string>(), length: 0 };
    this.#open = open;
    this.#started = this.#sending.then(() => {
      this.#open = null;
    });
    this.#sending = this.#started.then(() => this.#runBatch((limits) => this.#store(open.batch, limits)));
    this.#sending.catch(this.#failure.reject);
    return open;
  }

  /** Halves a batch that the store refuses, until a lone insert meets the cause. */
  async #store(batch: Batch, limits: CallOptions): Promise<void> {
    const handle = this.#handle;
    const call = new Call(handle.clerk, limits);
    const [first] = batch;
    this.#sent = batch.length;
    if (first !== undefined && batch.length === 1) await writeAlone(call, handle, first);
    else if (!await this.#commit(call, batch)) {
      await this.#store(batch.slice(0, batch.length >> 1), limits);
      return await this.#store(batch.slice(batch.length >> 1), limits);
    }
    this.#stored += batch.length;
  }

  /** Returns false if one of the records cannot be stored, or they are too many. */
  async #commit(call: Call, batch: Batch): Promise<boolean> {
    const handle = this.#handle;
    const then = batch.map((
      { id, json, ttlMs },
    ) => ({ kind: "put", key: handle.records + id, value: json, ttlMs } as const));
    const guards = handle.guardsOf(handle.unique);
    try {
      if (await this.#commitRange(call, batch, { compare: guards, then })) return true;
      const compare = guards.concat(then.map(({ key }) => ({ key, version: 0 })));
      if (await commit(call, { compare, then })) return true;
    } catch (error) {
      const isOfRecord = error instanceof CollectionError ||
        (error instanceof ClerkError && error.code === "storeFull");
      if (isTooMuchWork(error)) this.#maxRecords = Math.min(this.#maxRecords, batch.length >> 1);
      if (isOfRecord || isTooMuchWork(error)) return false;
      throw error;
    }
    if (await ensureIndexes(call, handle, handle.unique)) return await this.#commit(call, batch);
    // A load that is repeated skips what it has stored before.
    const found = await readAll(call, then.map(({ key }) => key));
    const rest = batch.filter(({ id, json }, at) => !found[at]?.version || !isRepeat(id, json, found[at].value));
    return rest.length === 0 || (rest.length < batch.length && await this.#commit(call, rest));
  }

  /** Ascending ids need only one comparison: that their range is empty. Returns false if each must be compared. */
  async #commitRange(call: Call, batch: Batch, { compare, then }: Steps): Promise<boolean> {
    const ids = batch.map(({ id }) => id);
    if (!this.#expectsEmptyRanges || !ids.every((id, at) => at === 0 || id > (ids[at - 1] as string))) return false;
    const range = { key: this.#handle.records, index: "", from: ids[0] as string, to: `${ids.at(-1)}\0` };
    try {
      this.#expectsEmptyRanges = await commit(call, { compare: [...compare, countGuard(range, 0)], then });
      return this.#expectsEmptyRanges;
    } catch (error) {
      // The range may have too many records to count.
      if (!isTooMuchWork(error)) throw error;
      this.#expectsEmptyRanges = false;
      return false;
    }
  }

  #errorOf(cause: unknown, uncertain: number): Error {
    const stored = this.#stored;
    const own = cause instanceof CollectionError ? cause : undefined;
    const rest = uncertain > 0 ? `the next ${uncertain} may be, and no later one is` : "and no later one is";
    const message = `Cannot insert all records: the first ${stored} are stored, ${rest}. ${(cause as Error)?.message}`;
    return new CollectionError(own?.code ?? "interrupted", message, { ...own, cause, stored, uncertain });
  }
}
