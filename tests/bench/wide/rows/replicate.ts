/**
 * `replicate()` on one embedded node beside SQLite, and `connect()` to one node beside one durable Valkey.
 *
 * @module
 */
import { connect } from "../../../../mod.ts";
import { expect, type User, userOf } from "../../collections/users.ts";
import { connectValkey } from "../../peers/valkey_client.ts";
import { newDirectory, patient, server, sized, valkey } from "../host.ts";
import { type App, batchRecords, startApp, todoCount } from "../program.ts";
import { calls, type Group, keyOf, lazy, pool, type Row, scatter, single, times } from "../row.ts";
import { openTable } from "../sqlite.ts";
import { Deliveries } from "./live.ts";

const recordCount = (): number => batchRecords * sized(40);
const anyId = (at: number): number => scatter(at, recordCount());

/** Calls `load` for each batch of the records that start at `first`. */
function inBatches(load: (from: number) => unknown, first = 0): Promise<void> {
  return pool(recordCount() / batchRecords, 1, (batch) => load(first + batch * batchRecords));
}

const local = lazy(async () => {
  const app = await startApp(newDirectory(), "none");
  const table = openTable();
  const sqlite = {
    get: (id: number): User => JSON.parse(table.get(keyOf(id))),
    page: (from: number, limit: number): User[] =>
      table.range(keyOf(from), limit).map(({ value }) => JSON.parse(value)),
    touch: (id: number, createdAt: number) => table.put(keyOf(id), JSON.stringify({ ...sqlite.get(id), createdAt })),
    load: (from: number) =>
      table.atomically(() =>
        times(batchRecords, (at) => table.put(keyOf(from + at), JSON.stringify(userOf(from + at))))
      ),
  };
  await inBatches((from) => app.call.load(from));
  await inBatches(sqlite.load);
  return { app, sqlite };
});

const sumOf = (users: Iterable<Readonly<User>>): number => [...users].reduce((sum, user) => sum + user.createdAt, 0);

export const repl: Group = {
  get: ["SQLite", async () => {
    const { app, sqlite } = await local();
    return calls((at) => app.read(({ users }) => users.get(anyId(at))), (at) => sqlite.get(anyId(at)));
  }],
  page20: ["SQLite", async () => {
    const { app, sqlite } = await local();
    return calls(
      (at) => app.read(({ users }) => [...users.values({ from: anyId(at), limit: 20 })]),
      (at) => sqlite.page(anyId(at), 20),
    );
  }],
  scan: ["SQLite", async () => {
    const { app, sqlite } = await local();
    const items = recordCount();
    return calls(() => app.read(({ users }) => sumOf(users.values())), () => sumOf(sqlite.page(0, items)), { items });
  }],
  update: ["SQLite", async () => {
    const { app, sqlite } = await local();
    return calls((at) => app.call.touch(anyId(at)), (at) => sqlite.touch(anyId(at), -at));
  }],
  toggle: ["SQLite, an update; find in an array of 1,000", async () => {
    const { app, sqlite } = await local();
    return calls((at) => app.call.toggle(scatter(at, todoCount)), (at) => sqlite.touch(anyId(at), at + 0.5));
  }],
  load: ["SQLite; 500 records a commit", async () => {
    const { app, sqlite } = await local();
    const turn = (load: (from: number) => unknown) =>
      single(recordCount(), (at) => inBatches(load, (at + 1) * recordCount()));
    return [turn((from) => app.call.load(from)), turn(sqlite.load)];
  }],
};

const remote = lazy(async () => {
  const redis = await valkey();
  const addresses = [await server("app")];
  const app = connect<App>(addresses, patient);
  await inBatches((from) => app.call.load(from));
  await redis.pipeline(times(recordCount(), (id) => ["hset", "users", `${id}`, JSON.stringify(userOf(id))])).exec();
  return { addresses, app, redis };
});

function callRow(inFlight: number): Row {
  return ["Valkey, INCR", async () => {
    const { app, redis } = await remote();
    return calls(() => app.call.add(), () => redis.call("incr", "count"), { inFlight });
  }];
}

export const connected: Group = {
  call: callRow(1),
  call64: callRow(64),
  read: ["Valkey, HGET", async () => {
    const { app, redis } = await remote();
    return calls(
      (at) => app.read(({ users }) => users.get(anyId(at))),
      async (at) => JSON.parse(await redis.call("hget", "users", anyId(at)) as string),
    );
  }],
  firstRead: ["Valkey, HVALS; a new client loads the state", async () => {
    const { addresses, redis } = await remote();
    const items = recordCount();
    return calls(
      async () => {
        await using app = connect<App>(addresses, patient);
        expect(await app.read(({ users }) => users.size) === items);
      },
      async () => (await redis.call("hvals", "users") as string[]).map((json) => JSON.parse(json)),
      { items },
    );
  }],
  follow: ["Valkey, INCR and PUBLISH", async (cleanup) => {
    const { app, redis } = await remote();
    const deliveries = new Deliveries();
    const counts = cleanup.use(app.follow(({ count }) => count));
    await counts.next();
    void deliveries.follow(counts);
    const subscriber = cleanup.adopt(connectValkey(await server("valkey")), (connection) => connection.disconnect());
    subscriber.on("message", deliveries.note);
    await subscriber.subscribe("count");
    const publish = () => redis.multi([["incr", "count"], ["publish", "count", "1"]]).exec();
    return calls(() => deliveries.of(1, () => app.call.add()), () => deliveries.of(1, publish));
  }],
};
