/**
 * `compare.ts RECORDS SECONDS DIRECTORY`: runs each call on the stores of `stores.ts` in turns, all in this process.
 * Prints a {@link Comparison} as JSON. Needs `--unstable-kv`.
 *
 * @module
 */
import { type Clerk, KvServer } from "../../../mod.ts";
import { inTurns, measureAtOnce } from "../measure.ts";
import { openBalsa, openKvdex, openSqlite, type Store } from "./stores.ts";
import { below, emailOf, expect, pageRecords, teamOf, teams, userOf } from "./users.ts";

/** For each load, Balsa's round trips, and the calls per second in each trial of Balsa, SQLite and perhaps kvdex. */
export type Comparison = readonly { call: string; inFlight: number; roundTrips: number; perSecond: number[][] }[];

/** A store, the ids of its records, and the number of its inserts and moves so far. */
type Subject = { readonly store: Store; readonly ids: string[]; inserts: number; moves: number };
type Call = (subject: Subject) => Promise<unknown>;

const trials = 6;
const [records = 0, seconds = 0] = Deno.args.map(Number);
const directory = Deno.args[2];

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

/** The reads come first, while all stores have the same records. */
const loads: readonly [call: string, inFlight: number, Call][] = [
  ["get", 1, async ({ store, ids }, n = below(records)) => expect((await store.get(ids[n] ?? ""))?.createdAt === n)],
  [
    "unique lookup",
    1,
    async ({ store }, n = below(records)) => expect((await store.getByEmail(emailOf(n)))?.createdAt === n),
  ],
  ["page of 20", 1, async ({ store }) => expect((await store.newest(teamOf(below(teams)))).length === pageRecords)],
  ["update", 1, move],
  ["update", 64, move],
  ["insert", 1, insert],
  ["insert", 64, insert],
  ["delete", 1, async ({ store, ids }) => await store.delete(ids.pop() ?? "")],
];

async function filled(store: Store): Promise<Subject> {
  return { store, ids: await store.fill(records), inserts: records, moves: 0 };
}

/** Returns the number of requests in a second call. The first one loads the catalog. */
async function roundTripsOf(clerk: Clerk, subject: Subject, call: Call): Promise<number> {
  let requests = 0;
  const counting = new Proxy(clerk, {
    get(target, name) {
      const member = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => (requests++, member.apply(target, args));
    },
  });
  const counted = { ...subject, store: openBalsa(counting) };
  await call(counted);
  requests = 0;
  await call(counted);
  Object.assign(subject, { inserts: counted.inserts, moves: counted.moves });
  return requests;
}

const server = await KvServer.start({ dataDir: `${directory}/balsa`, listen: "none", onEvent() {} });
const clerk = server.clerk();
const balsa = await filled(openBalsa(clerk));
const subjects = [balsa];
for (const peer of [openSqlite(`${directory}/sqlite`), await openKvdex(`${directory}/kv`)]) {
  if (peer !== null) subjects.push(await filled(peer));
}

const results: Comparison[number][] = [];
for (const [name, inFlight, call] of loads) {
  const perSecond = await inTurns(subjects, trials, async (subject) => {
    const result = await measureAtOnce(inFlight, seconds / trials, (done) => void call(subject).then(done));
    // SQLite's trials never yield, so the node has timers to catch up on.
    await new Promise((resolve) => setTimeout(resolve, 10));
    return result.perSecond;
  });
  results.push({ call: name, inFlight, roundTrips: await roundTripsOf(clerk, balsa, call), perSecond });
}
await server.close();
console.log(JSON.stringify(results));
Deno.exit();
