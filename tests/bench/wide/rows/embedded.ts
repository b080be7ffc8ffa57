/**
 * A node in the caller's process: its plain calls and its collections beside `node:sqlite`, and bursts of calls.
 *
 * @module
 */
import { collection } from "../../../../kv/collections/mod.ts";
import { type Clerk, step } from "../../../../mod.ts";
import { type Loader, openBalsa, openSqlite, type Store } from "../../collections/stores.ts";
import { declaration, emailOf, expect, pageRecords, teamOf, teams, userOf } from "../../collections/users.ts";
import { embed, newDirectory, sized } from "../host.ts";
import { calls, drain, type Group, keyOf, lazy, pool, type Row, same, scatter, single, text, times } from "../row.ts";
import { openTable, type Table } from "../sqlite.ts";

const keys = lazy(async () => {
  const count = sized(20_000, 200);
  const clerk = await embed();
  const table = openTable();
  await pool(count, 256, (at) => clerk.put(keyOf(at), text));
  table.atomically(() => times(count, (at) => table.put(keyOf(at), text)));
  return { count, clerk, table, key: (at: number) => keyOf(scatter(at, count)) };
});

function putRow(value: string, inFlight: number): Row {
  return ["SQLite", async () => {
    const { clerk, table } = await keys();
    // SQLite does not write a page that is unchanged.
    return same<Clerk | Table>([clerk, table], (store, at) => store.put(keyOf(at % 100, "w/"), at + value), {
      inFlight,
    });
  }];
}

export const embedded: Group = {
  get: ["SQLite", async () => {
    const { clerk, table, key } = await keys();
    return same<Clerk | Table>([clerk, table], (store, at) => store.get(key(at)));
  }],
  range20: ["SQLite", async () => {
    const { clerk, table, key } = await keys();
    return calls((at) => clerk.range({ from: key(at), limit: 20 }), (at) => table.range(key(at), 20));
  }],
  scan: ["SQLite", async () => {
    const { clerk, table, count } = await keys();
    return calls(() => drain(clerk.scan({ prefix: "k/" }), count), () => table.range("k/", count), { items: count });
  }],
  put: putRow(text, 1),
  put64: putRow(text, 64),
  put100kB: putRow("x".repeat(100_000), 1),
  txn5: ["SQLite", async () => {
    const { clerk, table } = await keys();
    return calls(
      (at) => clerk.txn({ then: times(5, (n) => step.put(`t/${n}`, at + text)) }),
      (at) => table.atomically(() => times(5, (n) => table.put(`t/${n}`, at + text))),
    );
  }],
};

/** A store, and the ids of its records. */
type Records = Store & Loader & { readonly ids: string[] };

const records = lazy(async () => {
  const count = sized(20_000, teams * pageRecords);
  const filled = async (store: Store & Loader): Promise<Records> => ({ ...store, ids: await store.fill(count) });
  return [await filled(openBalsa(await embed())), await filled(openSqlite(`${newDirectory()}/db`))] as const;
});

function recordRow(call: (store: Records, record: number, at: number) => unknown): Row {
  return ["SQLite", async () => same(await records(), (store, at) => call(store, scatter(at, store.ids.length), at))];
}

function tableRow(isBuild: boolean): Row {
  return ["SQLite, in one transaction", async () => {
    const count = sized(5_000);
    const turn = (store: Loader) =>
      isBuild
        ? single(count, (at) => store.build(`built${at}`), (at) => store.load(`built${at}`, count, false))
        : single(count, (at) => store.load(`loaded${at}`, count, true));
    const [balsa, sqlite] = await records();
    return [turn(balsa), turn(sqlite)];
  }];
}

export const coll: Group = {
  get: recordRow((store, record) => store.get(store.ids[record] ?? "")),
  getBy: recordRow((store, record) => store.getByEmail(emailOf(record))),
  list20: recordRow(async (store, record) => expect((await store.newest(teamOf(record))).length === pageRecords)),
  countBy: recordRow((store, record) => store.count(teamOf(record))),
  update: recordRow((store, record, at) => store.move(store.ids[record] ?? "", `moved${at}`)),
  insert: recordRow((store, _, at) => store.insert(userOf(store.ids.length + at))),
  load: tableRow(false),
  build: tableRow(true),
};

/** `open` gets a new node, and returns a call. That gets a serial number, and its place in its burst. */
function burstRow(open: (clerk: Clerk) => (serial: number, place: number) => unknown): Row {
  return ["ten bursts of a tenth", async (cleanup) => {
    const call = open(await embed(cleanup));
    const tenth = sized(1_000);
    let serial = 0;
    const burst = (size: number) => Promise.all(times(size, (place) => call(serial++, place)));
    return [single(10 * tenth, () => burst(10 * tenth)), single(10 * tenth, () => pool(10, 1, () => burst(tenth)))];
  }];
}

/** Whether a call costs more when 10,000 are made at once. */
export const burst: Group = {
  put: burstRow((clerk) => (at) => clerk.put(`k/${at}`, text)),
  putSignal: burstRow((clerk) => {
    const { signal } = new AbortController();
    return (at) => clerk.put(`k/${at}`, text, { signal });
  }),
  txnRange: burstRow((clerk) => (at) =>
    clerk.txn({ then: [step.put(`t/${at}`, "1"), step.range({ prefix: "t/", limit: 1 })] })
  ),
  insert: burstRow((clerk) => {
    const users = collection(clerk, "users", declaration);
    return (at) => users.insert(userOf(at));
  }),
  add: burstRow((clerk) => {
    let queue = clerk.queue("q");
    return (at, place) => {
      if (place === 0) queue = clerk.queue(`q${at}`);
      return queue.add({ at });
    };
  }),
};
