/**
 * A seeded model test of queries. Each random query runs on a real store, outside and inside a transaction, and must give
 * what filtering and sorting all records gives. The model shares no code with the store, and encodes no value.
 */
import { assert, assertEquals } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { inQueueWorld, numbers, type World } from "../client/queue/world.ts";
import { name } from "./shop.ts";

const unique = { seat: ["team", "code"], code: ["code"] };
const indexes = {
  byTeam: ["team", "n"],
  byCity: ["home.city", "team", "n"],
  byWord: ["words[]", "n"],
  byTeamWord: ["team", "words[]"],
  byTeamId: ["team", "id"],
};
const fieldsOf = (index?: string): string[] => index === undefined ? [] : { ...unique, ...indexes }[index];

const ids = [..."abcdefghijklmnopqrstuvw", "a#", "a!", "aa", "é", "😀", "\uffee"];
const words = ["", "wa", "wal", "wall", "wal#", "was", "b", "é", 3, null];
const domains = {
  id: ids,
  team: ["red", "red#", "re", "blue", null],
  n: [-1, 0, 1, 2, 2.5, 10, "1", "", true, false, null],
  code: [...numbers(40), null],
  "home.city": ["Oslo", "O", "😀", "\uffee", null],
  title: ["a b", 'a"b', "a\\", "a".repeat(5_000), "b", 7, null],
  words,
  labels: ["bug", "gui", 1, null],
};
const arrays = ["words", "labels"];

const rankOf = (value): number => value === null ? 0 : ["boolean", "number", "string"].indexOf(typeof value) + 1;
const compare = (one, other): number => rankOf(one) - rankOf(other) || (one < other ? -1 : one > other ? 1 : 0);
const compareAll = (one, other): number => one.map((value, at) => compare(value, other[at])).find(Boolean) ?? 0;
const valueAt = (record, path: string) => path.split(".").reduce((value, name) => value?.[name], record) ?? null;
const anyOf = (given) => given?.in ?? [given];

const operators = {
  in: (value, given) => given.includes(value),
  not: (value, given) => !anyOf(given).includes(value),
  lt: (value, given) => typeof value === typeof given && value < given,
  lte: (value, given) => typeof value === typeof given && value <= given,
  gt: (value, given) => typeof value === typeof given && value > given,
  gte: (value, given) => typeof value === typeof given && value >= given,
  startsWith: (value, given) => typeof value === "string" && value.startsWith(given),
  has: (value, given) => Array.isArray(value) && value.includes(given),
  hasEvery: (value, given) => given.every((item) => operators.has(value, item)),
};

function matches(record, where = {}): boolean {
  return Object.entries(where).every(([path, tests]) =>
    Object.entries(tests !== null && typeof tests === "object" ? tests : { in: [tests] })
      .every(([operator, given]) => operators[operator](valueAt(record, path), given))
  );
}

function isWithin(value, { from, to }): boolean {
  if (from === undefined || to === undefined) {
    return (from === undefined || operators.gte(value, from)) && (to === undefined || operators.lt(value, to));
  }
  return compare(value, from) >= 0 && compare(value, to) < 0;
}

const valuesAt = (record, field: string) =>
  field.endsWith("[]") ? valueAt(record, field.slice(0, -2)) ?? [] : [valueAt(record, field)];

/** Returns the values that order a record, whether or not it is in the query's range. */
function orderOf(record, query) {
  const rest = [...fieldsOf(query.index).slice(query.equals?.length ?? 0), "id"];
  return rest.map((field) =>
    field.endsWith("[]")
      ? valuesAt(record, field).filter((value) => isWithin(value, query)).sort(compare)[0]
      : valueAt(record, field)
  );
}

/** Returns all records of a query, whatever its limit. */
function expectedOf(records, query) {
  const { index, equals = [], where, select, after, reverse } = query;
  const fields = fieldsOf(index);
  const sign = reverse ? -1 : 1;
  const hasFixed = (record, at) => valuesAt(record, fields[at]).some((value) => anyOf(equals[at]).includes(value));
  return [...records.values()]
    .filter((record) => equals.every((_, at) => hasFixed(record, at)) && matches(record, where))
    .filter((record) => valuesAt(record, fields[equals.length] ?? "id").some((value) => isWithin(value, query)))
    .filter((record) => !after || sign * compareAll(orderOf(record, query), orderOf(after, query)) > 0)
    .sort((one, other) => sign * compareAll(orderOf(one, query), orderOf(other, query)))
    .map((record) =>
      Object.fromEntries(Object.entries(record).filter(([name]) => !select || name === "id" || select.includes(name)))
    );
}

class Run {
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #seen: Set<string>;
  readonly #users;
  #records = new Map();

  constructor(world: World, seen: Set<string>) {
    this.#world = world;
    this.#random = world.simulation.random.stream("queries");
    this.#seen = seen;
    this.#users = collection(world.clerk, name, { unique, indexes });
  }

  async run(rounds: number): Promise<void> {
    const { clerk } = this.#world;
    await this.#users.sync();
    await collection(clerk, `${name}/c/nested`).insertMany([{}, {}, {}]);
    for (let round = 0; round < rounds; round++) {
      await this.#write(this.#records, round === 0 ? 40 : 2);
      let query = this.#query();
      // Most random queries select nothing.
      while (round % 4 > 0 && expectedOf(this.#records, query).length < 2) query = this.#query();
      const outside = await this.#check(this.#records, query);
      let own;
      await transact(clerk, async (tx) => {
        own = new Map(this.#records);
        // A cursor is valid on both sides.
        if (outside.cursor !== null) {
          const { records } = await this.#users.list({ ...query, after: null, cursor: outside.cursor, tx });
          const rest = expectedOf(own, query).slice(outside.records.length);
          assertEquals(records, rest.slice(0, query.limit), JSON.stringify(query));
        }
        await this.#write(own, this.#below(5), tx);
        await this.#check(own, query, tx);
      });
      this.#records = own;
    }
  }

  /** Compares the pages, the scan and the count, and returns the first page. */
  async #check(records, query, tx = null) {
    const all = expectedOf(records, query);
    const message = `${tx ? "In a transaction: " : ""}${JSON.stringify(query).slice(0, 600)}`;
    const first = await this.#users.list({ ...query, tx });
    const listed = [];
    for (let page = first;; page = await this.#users.list({ ...query, after: null, cursor: page.cursor, tx })) {
      // An unfiltered page ends early if it skips too many nested folders.
      const mayBeShort = query.index === undefined && !query.where && page.records.length < query.limit;
      if (page.cursor !== null && !mayBeShort) assertEquals(page.records.length, query.limit, message);
      listed.push(...page.records);
      if (page.cursor === null) break;
      assert(listed.length <= all.length, message);
    }
    assertEquals(listed, all, message);
    const limit = this.#pick([undefined, query.limit]);
    assertEquals(await Array.fromAsync(this.#users.scan({ ...query, limit, tx })), all.slice(0, limit), message);
    const { select: _select, after: _after, reverse: _reverse, limit: _limit, ...counted } = query;
    assertEquals(await this.#users.count({ ...counted, tx }), expectedOf(records, counted).length, message);
    if (all.length > query.limit) { for (const feature of featuresOf(query)) this.#seen.add(feature); }
    return first;
  }

  async #write(records, count: number, tx = null): Promise<void> {
    for (let done = 0; done < count; done++) {
      const record = this.#record();
      if (this.#below(6) === 0) {
        records.delete(record.id);
        await this.#users.delete(record.id, { tx });
      } else {
        if ([...records.values()].some(({ code }) => code === record.code)) delete record.code;
        records.set(record.id, record);
        await this.#users.put(record, { tx });
      }
    }
  }

  #record() {
    const record = { id: this.#pick(ids) };
    for (const field of ["team", "n", "code", "title"]) if (this.#below(8) > 0) record[field] = this.#valueOf(field);
    for (const field of arrays) if (this.#below(8) > 0) record[field] = this.#some(domains[field], 5);
    if (this.#below(4) > 0) record.home = { city: this.#valueOf("home.city") };
    return record;
  }

  #query() {
    const index = this.#pick([undefined, ...Object.keys({ ...unique, ...indexes })]);
    const fields = fieldsOf(index);
    const minFixed = Math.max(0, fields.findIndex((field) => field.endsWith("[]")));
    const fixed = fields.slice(0, minFixed + this.#below(fields.length - minFixed + 1));
    const query = { limit: 1 + this.#below(4), reverse: this.#below(2) === 0 };
    const fix = (field) => this.#below(3) === 0 ? this.#valueOf(field) : { in: this.#some(domainOf(field), 9) };
    if (index !== undefined) Object.assign(query, { index, equals: fixed.map(fix) });
    const next = index === undefined ? "id" : fields[fixed.length];
    if (next?.endsWith("[]") || (next !== undefined && this.#below(3) === 0)) {
      for (const bound of this.#pick([["from"], ["to"], ["from", "to"]])) query[bound] = this.#boundOf(next);
    }
    if (this.#below(4) > 0) query.where = Object.fromEntries(numbers(1 + this.#below(2)).map(() => this.#tests()));
    if (this.#below(3) === 0) query.select = this.#some(["team", "n", "title", "home", "words", "id", "absent"], 4);
    if (this.#below(3) === 0) {
      // Any record will do, also one that is stored differently, or not at all.
      const after = { team: null, n: null, code: null, home: { city: null }, ...this.#record() };
      const stored = this.#records.get(after.id);
      if (stored && this.#below(2) === 0) { for (const field in after) after[field] = stored[field] ?? null; }
      after.home ??= { city: null };
      if (!orderOf(after, query).includes(undefined)) query.after = after;
    }
    return query;
  }

  #tests() {
    const field = this.#pick(Object.keys(domains));
    const [value, some] = [this.#valueOf(field), this.#some(domains[field], 6)];
    if (arrays.includes(field)) return [field, this.#pick([{ has: value }, { hasEvery: some.slice(0, 2) }])];
    const bound = () => ({ [this.#pick(["lt", "lte", "gt", "gte"])]: this.#boundOf(field) });
    const startsWith = String(value).slice(0, this.#below(3)).toWellFormed();
    const choices = [value, { in: some }, { not: value }, { not: { in: some } }, { startsWith }, bound()];
    return [field, this.#pick([...choices, { ...bound(), ...bound(), not: value }])];
  }

  #valueOf = (field: string) => this.#pick(domainOf(field));
  #boundOf = (field: string) => this.#pick(domainOf(field).filter((value) => value !== null));
  #some = (values, max: number) => numbers(this.#below(max + 1)).map(() => this.#pick(values));
  #pick = (values) => values[this.#below(values.length)];
  #below = (count: number): number => this.#random.integer(count);
}

const domainOf = (field: string) => domains[field.replace("[]", "")];

/** What a run must reach, each in a result of several pages. */
export const features = [
  ...Object.keys(operators),
  ...["select", "after", "reverse", "unique", "merged", "merged elements", "range of elements"],
];

function featuresOf({ index, equals = [], where = {}, ...rest }): string[] {
  const fields = fieldsOf(index);
  const merged = fields.filter((_, at) => equals[at]?.in?.length > 1);
  return [
    ...Object.values(where).flatMap((tests) => typeof tests === "object" ? Object.keys(tests ?? {}) : []),
    ...Object.keys(rest).filter((option) => rest[option]),
    ...merged.map((field) => field.endsWith("[]") ? "merged elements" : "merged"),
    ...index in unique ? ["unique"] : [],
    ...fields[equals.length]?.endsWith("[]") ? ["range of elements"] : [],
  ];
}

/** The thresholds of queries, apart from the bytes of a page, so that pages must be full. */
const isOfQueries = (name: string): boolean => /^(kvRecords|kvScans?|kvScanQueue|collectionQuery)\./.test(name);

/** Runs a seed, and adds the {@link features} that it reaches to `seen`. */
export async function runQueries(
  seed: number,
  rounds: number,
  { isTiny = false, isSharded = false, seen = new Set<string>() } = {},
): Promise<void> {
  using _ = overrideThresholds((name, { tiny }) => isTiny && isOfQueries(name) ? tiny : undefined);
  await inQueueWorld((world) => new Run(world, seen).run(rounds), isSharded, { seed }).catch((cause) => {
    throw new Error(`The model of queries fails with the seed ${seed}`, { cause });
  });
}
