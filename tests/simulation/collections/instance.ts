/**
 * One life of an instance of the app. It has its own declaration of the collection, and makes random calls.
 *
 * @module
 */
import { collection, type RecordOptions, type SyncOptions, transact, type Tx } from "../../../kv/collections/mod.ts";
import type { JobWrites, KeyCalls, QueueJob } from "../../../kv/mod.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawLookup, drawQuery, drawWrite } from "./draws.ts";
import { type Caller, collectionName, type History, type Operation } from "./history.ts";
import { type Definition, type Doc, type Query, updated, type Write } from "./records.ts";
import { slowClerk } from "./slow_clerk.ts";

/** A `Collection` whose declaration is not known at compile time. */
interface Users {
  sync(options: SyncOptions): Promise<void>;
  insert(doc: Doc, options: RecordOptions): Promise<Doc>;
  update(id: string, change: (old: Doc) => Doc, options: RecordOptions): Promise<Doc | null>;
  delete(id: string, options: RecordOptions): Promise<boolean>;
  getBy(index: string, value: unknown): Promise<Doc | null>;
  count(query: object): Promise<number>;
  list(query: object): Promise<{ records: Doc[]; cursor: string | null }>;
}

/** What a transaction does besides its random writes. */
export interface Extras {
  readonly also?: (tx: Tx, operation: Operation) => unknown;
  readonly job?: Pick<QueueJob, "complete" | "signal">;
}

export class Instance implements Caller {
  readonly name: string;
  /** The name of an index is its position, so instances give one index different names. */
  readonly declared: readonly Definition[];
  readonly startedAt: number;
  /** The Clerk of its collections. */
  readonly clerk: KeyCalls;
  readonly #history: History;
  readonly #random: SeededRandom;
  readonly #users: Users;

  constructor(name: string, declared: readonly Definition[], clerk: KeyCalls, history: History, random: SeededRandom) {
    this.name = name;
    this.declared = declared;
    this.startedAt = history.now();
    this.clerk = slowClerk(clerk, history, random);
    this.#history = history;
    this.#random = random;
    const named = (isUnique: boolean): Record<string, never> =>
      Object.fromEntries(
        declared.flatMap(({ fields, unique }, at) => unique === isUnique ? [[at, fields as never]] : []),
      );
    const options = { unique: named(true), indexes: named(false) };
    this.#users = collection(this.clerk, collectionName, options) as unknown as Users;
  }

  /** Makes one random call. `extras` apply if it is a transaction. */
  act(extras: Extras = {}): Promise<Operation> {
    const random = this.#random;
    if (random.chance(0.05)) return this.sync({ prune: random.chance(0.5), rebuild: random.chance(0.5) });
    if (random.chance(0.45)) return this.#read();
    return random.chance(0.25) ? this.transact(extras) : this.#writeOne();
  }

  sync(options: SyncOptions): Promise<Operation> {
    return this.#history.record(this, { kind: "sync" }, () => this.#users.sync(options));
  }

  /** Reads all pages of a query. */
  list(index: Definition | null, query: Query, limit: number): Promise<Operation> {
    return this.#history.record(this, { kind: "list", index, query }, async () => {
      const pages: Doc[][] = [];
      let cursor: string | null = null;
      do {
        const page = await this.#users.list({ ...query, index: this.#nameOf(index), limit, cursor });
        pages.push(page.records);
        cursor = page.cursor;
      } while (cursor !== null);
      return pages;
    });
  }

  transact({ also, job }: Extras): Promise<Operation> {
    const writes = Array.from({ length: this.#random.pick([1, 2, 3]) }, () => drawWrite(this.#random));
    const recordedJob = job && {
      signal: job.signal,
      complete: (steps: JobWrites = {}) => this.#history.send(steps, (all) => job.complete(all)),
    };
    return this.#history.record(this, { kind: "transact", writes }, (operation) => {
      const body = async (tx: Tx): Promise<unknown[]> => {
        await also?.(tx, operation);
        return await Promise.all(writes.map((write) => this.#write(write, { tx })));
      };
      return transact(this.clerk, body, { job: recordedJob });
    });
  }

  /** Repeats an insert after an unknown outcome, as a program should, and sometimes without a reason. */
  async #writeOne(): Promise<Operation> {
    const write = drawWrite(this.#random);
    const input = { kind: "write", writes: [write] } as const;
    const run = (): Promise<Operation> => this.#history.record(this, input, async () => [await this.#write(write, {})]);
    const first = await run();
    const isRepeated = write.kind === "insert" && (first.error?.code === "unknown" || this.#random.chance(0.15));
    return isRepeated ? await run() : first;
  }

  #write({ kind, id, fields }: Write, options: RecordOptions): Promise<unknown> {
    if (kind === "insert") return this.#users.insert({ id, ...fields }, options);
    if (kind === "update") return this.#users.update(id, (old) => updated(old, fields), options);
    return this.#users.delete(id, options);
  }

  #read(): Promise<Operation> {
    const random = this.#random;
    const index = this.declared.length === 0 || random.chance(0.05) ? null : random.pick(this.declared);
    const name = this.#nameOf(index);
    if (index?.unique && random.chance(0.6)) {
      const query = drawLookup(random, index.fields);
      const value = query.equals.length === 1 ? query.equals[0] : query.equals;
      return this.#history.record(this, { kind: "getBy", index, query }, () => this.#users.getBy(name!, value));
    }
    const query = drawQuery(random, index?.fields ?? []);
    if (index !== null && random.chance(0.25)) {
      const count = (): Promise<number> => this.#users.count({ ...query, index: name });
      return this.#history.record(this, { kind: "count", index, query }, count);
    }
    return this.list(index, { ...query, reverse: random.chance(0.5) }, random.pick([2, 5, 100, 100]));
  }

  #nameOf(index: Definition | null): string | undefined {
    return index === null ? undefined : String(this.declared.indexOf(index));
  }
}
