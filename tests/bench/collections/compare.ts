/**
 * `compare.ts RECORDS SECONDS DIRECTORY`: runs each call on the stores of `stores.ts` in turns, all in this process.
 * Prints a {@link Comparison} as JSON. Needs `--unstable-kv`.
 *
 * @module
 */
import { type Clerk, KvServer } from "../../../mod.ts";
import { coreOf } from "../../../kv/client/core.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { inTurns, measureAtOnce } from "../measure.ts";
import { type Loader, openBalsa, openKvdex, openSqlite, type Store } from "./stores.ts";
import { below, emailOf, expect, pageRecords, teamOf, teams, userOf } from "./users.ts";

/** For each load, Balsa's round trips, and the calls per second in each trial of Balsa, SQLite and perhaps kvdex. */
export type Comparison = readonly { call: string; inFlight: number; roundTrips?: number; perSecond: number[][] }[];

/** A store, the ids of its records, and the number of its inserts and moves so far. */
type Subject = { readonly store: Store; readonly ids: string[]; inserts: number; moves: number };
type Call = (subject: Subject) => Promise<unknown>;

const trials = 6;
const [records = 0, seconds = 0] = Deno.args.map(Number);
const directory = Deno.args[2];
let tables = 0;

const insert: Call = async (subject) => {
  const n = subject.inserts++;
  subject.ids[n] = await subject.store.insert(userOf(n));
};

/** Visits the records in a scattered order, and gives each another team than it has. */
const move: Call = async (subject) => {
  const turn = subject.moves++;
  const n = turn * 7_919 % records;
  await subject.store.move(subject.ids[n] ?? "", teamOf(n + 1 + Math.floor(turn / records) % 2));
};

const lookUp: Call = async ({ store }, n = below(records)) =>
  expect((await store.getByEmail(emailOf(n)))?.createdAt === n);

/** The reads come first, while all stores have the same records. */
const loads: readonly [call: string, inFlight: number, Call][] = [
  ["get", 1, async ({ store, ids }, n = below(records)) => expect((await store.get(ids[n] ?? ""))?.createdAt === n)],
  ["unique lookup", 1, lookUp],
  ["page of 20", 1, async ({ store }) => expect((await store.newest(teamOf(below(teams)))).length === pageRecords)],
  ["count of a team", 1, async ({ store }) => expect(await store.count(teamOf(below(teams))) >= pageRecords)],
  ["update", 1, move],
  ["update", 64, move],
  ["insert", 1, insert],
  ["insert", 64, insert],
  ["delete", 1, async ({ store, ids }) => await store.delete(ids.pop() ?? "")],
];

async function filled(store: Store): Promise<Subject> {
  return { store, ids: await store.fill(records), inserts: records, moves: 0 };
}

/** Returns the number of requests in a second call. The first one may declare the collection. */
async function roundTripsOf(clerk: Clerk, subject: Subject, call: Call): Promise<number> {
  let requests = 0;
  // A collection sends some of its requests, such as queries, straight to the Clerk's core.
  const counting = <Target extends object>(client: Target): Target =>
    new Proxy(client, {
      get(target, name) {
        const member = Reflect.get(target, name);
        if (member === coreOf(clerk)) return counting(coreOf(clerk));
        if (typeof member !== "function") return member;
        return (...args: unknown[]) => (requests++, member.apply(target, args));
      },
    });
  const counted = { ...subject, store: openBalsa(counting(clerk)) };
  await call(counted);
  requests = 0;
  await call(counted);
  Object.assign(subject, { inserts: counted.inserts, moves: counted.moves });
  return requests;
}

/** Returns the calls per second in each trial of each subject. */
function ratesOf(subjects: readonly Subject[], inFlight: number, call: Call): Promise<number[][]> {
  return inTurns(subjects, trials, async (subject) => {
    const result = await measureAtOnce(inFlight, seconds / trials, (done) => void call(subject).then(done));
    await catchUp();
    return result.perSecond;
  });
}

/** SQLite's trials never yield, so the node has timers to catch up on. */
const catchUp = (): Promise<unknown> => new Promise((resolve) => setTimeout(resolve, 10));

/** Returns the records per second in each trial of each loader. A trial has a quarter of the records. */
function bulkRatesOf(loaders: readonly Loader[], isBuild: boolean): Promise<number[][]> {
  const count = Math.ceil(records / 4);
  return inTurns(loaders, trials, async (loader) => {
    const table = `table${tables++}`;
    if (isBuild) await loader.load(table, count, false);
    await catchUp();
    const startMs = performance.now();
    await (isBuild ? loader.build(table) : loader.load(table, count, true));
    return 1_000 * count / (performance.now() - startMs);
  });
}

/** All three nodes run in this process. */
async function followerRates(sqlite: Subject): Promise<number[][]> {
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  const nodes = await Promise.all(
    Object.entries(peers).map(([id, listen]) =>
      KvServer.start({ id, listen, peers, dataDir: `${directory}/${id}`, onEvent() {} })
    ),
  );
  const clerks = nodes.map((node) => node.clerk({ timeoutMs: 60_000 }));
  const subject = await filled(openBalsa(clerks[0] as Clerk));
  const follower = clerks[nodes.findIndex((node) => node.status().role === "follower")] as Clerk;
  const rates = await ratesOf([{ ...subject, store: openBalsa(follower) }, sqlite], 1, lookUp);
  await Promise.all(nodes.map((node) => node.close()));
  return rates;
}

const server = await KvServer.start({ dataDir: `${directory}/balsa`, listen: "none", onEvent() {} });
const clerk = server.clerk({ timeoutMs: 60_000 });
const loaders = [openBalsa(clerk), openSqlite(`${directory}/sqlite`)] as const;
const balsa = await filled(loaders[0]);
const sqlite = await filled(loaders[1]);
const kvdex = await openKvdex(`${directory}/kv`);
const subjects = kvdex === null ? [balsa, sqlite] : [balsa, sqlite, await filled(kvdex)];

const results: Comparison[number][] = [
  { call: "unique lookup at a follower", inFlight: 1, perSecond: await followerRates(sqlite) },
];
for (const [name, inFlight, call] of loads) {
  const perSecond = await ratesOf(subjects, inFlight, call);
  results.push({ call: name, inFlight, roundTrips: await roundTripsOf(clerk, balsa, call), perSecond });
}
results.push({ call: "records of a bulk load", inFlight: 1, perSecond: await bulkRatesOf(loaders, false) });
results.push({ call: "records of a build", inFlight: 1, perSecond: await bulkRatesOf(loaders, true) });
await server.close();
console.log(JSON.stringify(results));
Deno.exit();
