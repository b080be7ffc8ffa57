/**
 * A seeded model test through the public API. Random calls of collections, transactions and a plain Clerk, which stands
 * for the shell, run on a real store and on a map. Each outcome must agree, and each query must equal a scan of the map.
 */
import { assertEquals } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { fail, inQueueWorld, numbers, type World } from "../client/queue/world.ts";
import { name, outcomeOf } from "./shop.ts";

const ids = [..."abcdefgh"];
const teams = ["red", "red#", "blue"];
const unique = { email: ["email"] };
const indexes = { byTeam: ["team", "n"], byTag: ["tags[]"] };
const ttlMs = 20_000;
const tinyThresholds = ["collectionBatch.records", "kvWork.step", "kvRecords.skipped"];

/** What the store must hold. */
class Model {
  rows = new Map<string, { record; expires: boolean }>();

  get(id: string) {
    return this.rows.get(id)?.record ?? null;
  }

  put(record, expires = false): string {
    const isTaken = this.select({}).some(({ id, email }) => id !== record.id && email && email === record.email);
    if (!isTaken) this.rows.set(record.id, { record, expires });
    return isTaken ? "taken" : "ok";
  }

  select({ index, equals: [first] = [], from, to, reverse }) {
    const bounded = index === "byTeam" ? "n" : "id";
    const records = [...this.rows.keys()].sort().map((id) => this.get(id))
      .filter(({ team, tags }) => index === undefined || (index === "byTag" ? tags.includes(first) : team === first))
      .filter((one) => (from === undefined || one[bounded] >= from) && (to === undefined || one[bounded] < to));
    if (index === "byTeam") records.sort((one, other) => one.n - other.n);
    return reverse ? records.reverse() : records;
  }
}

class Run {
  readonly seen: Set<string>;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #users;
  readonly #model = new Model();
  #migrations = 0;

  constructor(world: World, seen: Set<string>) {
    this.seen = seen;
    this.#world = world;
    this.#random = world.simulation.random.stream("model");
    this.#users = collection(world.clerk, name, { unique, indexes });
  }

  async run(steps: number): Promise<void> {
    await this.#users.sync();
    await collection(this.#world.clerk, `${name}/c/nested`).insertMany([{}, {}, {}]);
    for (const _ of numbers(steps)) {
      const kinds = ["write", "write", "plain", "plain", "transact", "transact", "rare"] as const;
      await this[this.#random.pick(kinds)]();
      await this.query();
    }
  }

  record() {
    const random = this.#random;
    const tags = ["x", "y"].filter(() => random.chance(0.5));
    const email = random.chance(0.2) ? null : random.pick(ids) + random.pick([1, 2]);
    return { id: random.pick(ids), email, team: random.pick(teams), n: random.pick([-1, 0, 2, 10]), tags };
  }

  /** Draws a write, and returns the functions that make it on the model and on the store. */
  drawWrite() {
    const record = this.record();
    const { id } = record;
    const expires = this.#random.chance(0.2);
    const options = expires ? { ttlMs } : {};
    const users = this.#users;
    const writes = {
      insert: [
        (model) => model.get(id) ? "taken" : model.put(record, expires),
        (tx) => users.insert(record, { ...options, tx }),
      ],
      put: [(model) => model.put(record, expires), (tx) => users.put(record, { ...options, tx })],
      update: [
        (model) => model.get(id) ? model.put(record, expires || model.rows.get(id).expires) : "ok",
        (tx) => users.update(id, () => record, { ...options, tx }),
      ],
      delete: [(model) => void model.rows.delete(id) ?? "ok", (tx) => users.delete(id, { tx })],
    };
    const kind = this.#random.pick(Object.keys(writes));
    // Only a lone insert may be repeated.
    const isRepeat = kind === "insert" && JSON.stringify(this.#model.get(id)) === JSON.stringify(record);
    return isRepeat ? this.drawWrite() : { kind, expect: writes[kind][0], call: writes[kind][1] };
  }

  async write(): Promise<void> {
    const { kind, expect, call } = this.drawWrite();
    this.#agree(kind, await outcomeOf(call()), expect(this.#model));
  }

  async plain(): Promise<void> {
    const clerk = this.#world.clerkOn("shell");
    const model = this.#model;
    const record = this.record();
    const key = `${name}/${record.id}`;
    const kind = this.#random.pick(["putJson", "putJson", "delete", "deletePrefix", "rename", "append"]);
    if (kind === "putJson") return this.#agree(kind, await outcomeOf(clerk.putJson(key, record)), model.put(record));
    if (kind === "append") return this.#agree(kind, await outcomeOf(clerk.append(key, "x")), "invalidRecord");
    const to = this.#random.pick(ids.filter((id) => id !== record.id));
    await (kind === "rename" ? clerk.rename(key, `${name}/${to}`) : clerk[kind](key));
    const row = model.rows.get(record.id);
    model.rows.delete(record.id);
    if (kind === "rename" && row) model.rows.set(to, { ...row, record: { ...row.record, id: to } });
  }

  /** Its function catches "taken". It runs until the outcomes agree, which a run with a wrong guess need not. */
  async transact(): Promise<void> {
    const steps = numbers(this.#random.pick([1, 3, 6])).map(() => ({ ...this.drawWrite(), query: this.drawQuery() }));
    const throws = this.#random.chance(0.2);
    const draft = new Model();
    let results;
    const outcome = await outcomeOf(transact(this.#world.clerk, async (tx) => {
      draft.rows = new Map(this.#model.rows);
      results = [];
      for (const { kind, expect, call, query } of steps) {
        const outcome = await outcomeOf(call(tx));
        const expected = expect(draft);
        // The store admits a duplicate that a later write removes. Stopping here makes the function run again instead.
        if (outcome === "ok" && expected === "taken") fail();
        assertEquals(outcome, expected);
        results.push([
          `${kind} in a transaction`,
          outcome,
          await this.#answers(query, tx),
          this.#expected(draft, query),
        ]);
      }
      if (throws) throw Object.assign(new Error("planned"), { code: "planned" });
    }));
    this.#agree("transact", outcome, throws ? "planned" : "ok");
    for (const [kind, outcome, found, expected] of results) {
      this.seen.add(`${kind}: ${outcome}`);
      assertEquals(found, expected);
    }
    if (!throws) this.#model.rows = draft.rows;
  }

  async rare(): Promise<void> {
    const model = this.#model;
    const kind = this.#random.pick(["insertMany", "migrate", "prune", "drop", "expiry"]);
    this.seen.add(kind);
    if (kind === "insertMany") {
      const records = numbers(6).map(() => ({ ...this.record(), tags: [`${this.#migrations++}`] }));
      const failed = records.findIndex((record) => model.get(record.id) || model.put(record) !== "ok");
      assertEquals(await this.#users.insertMany(records).catch(({ stored }) => stored), failed < 0 ? 6 : failed);
    } else if (kind === "migrate") {
      const change = (old) => ({ ...old, n: old.n + 1 });
      await this.#users.migrate(`${this.#migrations++}`, change);
      for (const [id, row] of model.rows) model.rows.set(id, { ...row, record: change(row.record) });
    } else if (kind === "prune") {
      await collection(this.#world.clerkOn("old"), name, { unique }).sync({ prune: true });
    } else if (kind === "drop") {
      await this.#users.drop();
      await collection(this.#world.clerk, name, { unique }).sync();
      model.rows.clear();
    } else await this.expire();
  }

  async expire(): Promise<void> {
    await this.#world.simulation.sleep(ttlMs + 1_000);
    for (const [id, { expires }] of this.#model.rows) if (expires) this.#model.rows.delete(id);
  }

  drawQuery() {
    const random = this.#random;
    const bound = (values) => random.chance(0.4) ? undefined : random.pick(values);
    const bounds = (values) => ({ from: bound(values), to: bound(values) });
    const selection = random.pick([
      {},
      bounds(["c", "f"]),
      { index: "byTeam", equals: [random.pick(teams)], ...bounds([0, 10]) },
      { index: "byTag", equals: ["x"] },
    ]);
    return { selection, reverse: random.chance(0.5), limit: random.pick([1, 2, 100]), email: `${random.pick(ids)}1` };
  }

  async query(): Promise<void> {
    const query = this.drawQuery();
    assertEquals(await this.#answers(query), this.#expected(this.#model, query), JSON.stringify(query));
  }

  async #answers({ selection, reverse, limit, email }, tx?) {
    const users = this.#users;
    const records = [];
    let cursor = null;
    do {
      const page = await users.list({ ...selection, reverse, limit, cursor, tx });
      records.push(...page.records);
      cursor = page.cursor;
    } while (cursor !== null);
    const others = [users.count({ ...selection, tx }), users.getBy("email", email, { tx }), users.getMany(ids, { tx })];
    return [records, ...await Promise.all(others)];
  }

  #expected(model: Model, { selection, reverse, email }) {
    const records = model.select({ ...selection, reverse });
    const holder = model.select({}).find((one) => one.email === email) ?? null;
    return [records, records.length, holder, ids.map((id) => model.get(id))];
  }

  #agree(kind: string, found: string, expected: string): void {
    this.seen.add(`${kind}: ${expected}`);
    assertEquals(found, expected, kind);
  }
}

/** Runs a seed, and adds the situations that it has reached to `seen`. Even seeds have tiny batches and build steps. */
export async function runModel(seed: number, steps: number, seen = new Set<string>()): Promise<void> {
  using _ = overrideThresholds((name, { tiny }) => seed % 2 === 0 && tinyThresholds.includes(name) ? tiny : undefined);
  await inQueueWorld((world) => new Run(world, seen).run(steps), seed % 5 === 0, { seed }).catch((cause) => {
    throw new Error(`The model of collections fails with the seed ${seed}`, { cause });
  });
}
