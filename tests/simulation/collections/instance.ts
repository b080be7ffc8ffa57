/**
 * One life of an instance of the app. It has its own declaration of the collection, and makes random calls.
 *
 * @module
 */
import {
  collection,
  type RecordOptions,
  type RecordWriteOptions,
  type SyncOptions,
  transact,
  type Tx,
} from "../../../kv/collections/mod.ts";
import { type KeyCalls, type QueueJob, step } from "../../../kv/mod.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawBatch, drawFields, drawId, drawRead, drawWrite } from "./draws.ts";
import { type Caller, collectionName, type History, markKey, type Operation, recordPrefix } from "./history.ts";
import { type Definition, type Doc, type Fields, migrated, type Read, type Step, updated } from "./records.ts";
import { slowClerk, timeoutMs } from "./slow_clerk.ts";

/** A `Collection` whose declaration is not known at compile time. */
interface Users {
  sync(options: SyncOptions): Promise<void>;
  insert(doc: Doc, options: RecordWriteOptions): Promise<Doc>;
  put(doc: Doc, options: RecordWriteOptions): Promise<Doc>;
  insertMany(docs: readonly Doc[]): Promise<number>;
  update(id: string, change: (old: Doc) => Doc, options: RecordWriteOptions): Promise<Doc | null>;
  delete(id: string, options: RecordOptions): Promise<boolean>;
  migrate(name: string, change: (old: Doc) => Doc): Promise<void>;
  getBy(index: string, value: unknown, options: RecordOptions): Promise<Doc | null>;
  count(query: object): Promise<number>;
  list(query: object): Promise<{ records: Doc[]; cursor: string | null }>;
  scan(query: object): AsyncIterable<Doc>;
}

/** What a transaction does besides its random steps. */
export interface Extras {
  readonly also?: (tx: Tx, operation: Operation) => unknown;
  readonly job?: Pick<QueueJob, "complete" | "signal">;
}

/** The instances run the same migration for this many milliseconds. */
const migrationMs = 4_000;

export class Instance implements Caller {
  readonly name: string;
  /** The name of an index is its position, so instances give one index different names. */
  readonly declared: readonly Definition[];
  /** The Clerk of its collections. */
  readonly clerk: KeyCalls;
  readonly #history: History;
  readonly #random: SeededRandom;
  readonly #users: Users;

  constructor(name: string, declared: readonly Definition[], clerk: KeyCalls, history: History, random: SeededRandom) {
    this.name = name;
    this.declared = declared;
    this.clerk = slowClerk(clerk, random, () => history.sending(name));
    this.#history = history;
    this.#random = random;
    const named = (isUnique: boolean): Record<string, never> =>
      Object.fromEntries(
        declared.flatMap(({ fields, unique }, at) => unique === isUnique ? [[at, fields as never]] : []),
      );
    const options = { unique: named(true), indexes: named(false) };
    this.#users = collection(this.clerk, collectionName, options) as unknown as Users;
  }

  /** Makes one random call. `extras` apply if it is a transaction that writes. */
  act(extras: Extras = {}): Promise<Operation> {
    const random = this.#random;
    if (random.chance(0.05)) return this.sync({ prune: random.chance(0.7) });
    if (random.chance(0.35)) return this.#read();
    if (random.chance(0.12)) return this.#writeMany();
    if (random.chance(0.15)) return this.writePlain(this.clerk);
    return random.chance(0.35) ? this.transact(extras) : this.#writeOne();
  }

  sync(options: SyncOptions): Promise<Operation> {
    return this.#history.record(this, { kind: "sync" }, () => this.#users.sync(options));
  }

  /** Reads all pages of a query. */
  pages(read: Read): Promise<Operation> {
    return this.#history.record(this, { kind: "pages", steps: [read] }, async () => {
      const pages: Doc[][] = [];
      let cursor: string | null = null;
      do {
        const page = await this.#users.list({ ...this.#queryOf(read), cursor });
        pages.push(page.records);
        cursor = page.cursor;
      } while (cursor !== null);
      return pages;
    });
  }

  transact({ also, job }: Extras): Promise<Operation> {
    const random = this.#random;
    const writes = Array.from({ length: random.pick([1, 2, 3]) }, () => drawWrite(random));
    const reads = Array.from({ length: random.pick([0, 1, 1, 2]) }, () => drawRead(random, this.declared));
    const steps = random.shuffle<Step>([...writes, ...reads]);
    return this.#history.record(this, { kind: "transact", steps }, (operation) =>
      transact(this.clerk, async (tx) => {
        tx.add({ then: [step.put(markKey, String(operation.position))] });
        await also?.(tx, operation);
        return await this.#runAll(steps, tx);
      }, { job }));
  }

  /** A list may take several requests, so the steps run together only if there is none. */
  async #runAll(steps: readonly Step[], tx: Tx): Promise<unknown[]> {
    if (steps.every(({ kind }) => kind !== "list")) return await Promise.all(steps.map((one) => this.#run(one, tx)));
    const results: unknown[] = [];
    for (const one of steps) results.push(await this.#run(one, tx));
    return results;
  }

  #run(one: Step, tx?: Tx): Promise<unknown> {
    const users = this.#users;
    if ("query" in one) {
      const { equals } = one.query;
      const value = equals.length === 1 ? equals[0] : equals;
      if (one.kind === "getBy") return users.getBy(this.#nameOf(one)!, value, { tx });
      const query = { ...this.#queryOf(one), tx };
      return one.kind === "count" ? users.count(query) : Array.fromAsync(users.scan(query));
    }
    const { kind, id, fields } = one;
    const options = { tx, ttlMs: fields.ttlMs as number | undefined };
    if (kind === "insert" || kind === "put") return users[kind]({ id, ...fields }, options);
    return kind === "update" ? users.update(id, (old) => updated(old, fields), options) : users.delete(id, { tx });
  }

  #alone(one: Step): Promise<Operation> {
    return this.#history.record(this, { kind: "alone", steps: [one] }, async () => [await this.#run(one)]);
  }

  /** Repeats an insert after an unknown outcome, as a program should, and sometimes without a reason. */
  async #writeOne(): Promise<Operation> {
    const write = drawWrite(this.#random);
    const first = await this.#alone(write);
    const isRepeated = write.kind === "insert" && (first.error?.code === "unknown" || this.#random.chance(0.15));
    return isRepeated ? await this.#alone(write) : first;
  }

  #writeMany(): Promise<Operation> {
    const random = this.#random;
    if (random.chance(0.4)) {
      const name = `m${Math.floor(this.clerk.clock.wallMs() / migrationMs) % 1_000}`;
      const migrate = (): Promise<void> => this.#users.migrate(name, (old) => migrated(old, name));
      return this.#history.record(this, { kind: "migrate", name }, migrate);
    }
    const docs = drawBatch(random);
    return this.#history.record(this, { kind: "insertMany", docs }, () => this.#users.insertMany(docs));
  }

  /** Writes records as the shell would, without the collection. */
  writePlain(clerk: KeyCalls): Promise<Operation> {
    const random = this.#random;
    const id = drawId(random);
    if (random.chance(0.25)) {
      const prefix = random.chance(0.1) ? "r" : random.pick(["r1", id]);
      const call = (): Promise<number> => clerk.deletePrefix(recordPrefix + prefix, { timeoutMs });
      return this.#history.record(this, { kind: "deletePrefix", prefix }, call);
    }
    const kind = random.pick(["put", "rename"] as const);
    const fields: Fields = kind === "put" ? drawFields(random, 0.2) : { to: drawId(random, id) };
    return this.#history.record(this, { kind: "plain", steps: [{ kind, id, fields }] }, async () => {
      if (kind === "rename") return [await clerk.rename(recordPrefix + id, recordPrefix + fields.to, { timeoutMs })];
      await clerk.putJson(recordPrefix + id, fields, { timeoutMs, ttlMs: fields.ttlMs as number | undefined });
      return [{ id, ...fields }];
    });
  }

  #read(): Promise<Operation> {
    const random = this.#random;
    const read = drawRead(random, this.declared);
    if (random.chance(0.8)) return read.kind === "list" ? this.pages(read) : this.#alone(read);
    const steps = [read, drawRead(random, this.declared)];
    const call = (): Promise<unknown> => transact(this.clerk, (tx) => this.#runAll(steps, tx));
    return this.#history.record(this, { kind: "transact", steps }, call);
  }

  #queryOf(read: Read): object {
    return { ...read.query, index: this.#nameOf(read) };
  }

  #nameOf({ index }: Read): string | undefined {
    return index === null ? undefined : String(this.declared.indexOf(index));
  }
}
