/**
 * The calls of a web app on one collection. Its requests share one Clerk, which keeps their order. A second Clerk for
 * the reads shows the rate without that order.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { collection, typed } from "../../../kv/collections/mod.ts";
import { Clerk } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { fail, runCount } from "../load.ts";
import { inTurns, measureAtOnce, median } from "../measure.ts";
import { shownNumber, shownRange, type Table } from "../report.ts";
import { load } from "../sections/releases.ts";
import { fillInFlight, inFlight, randomBelow, record } from "./workloads.ts";

const users = 1_000;
const pageRecords = 10;

const declaration = {
  schema: typed<{ user: number; at: number; text: string }>(),
  indexes: { byUser: ["user", "at"] },
} as const;

/** Returns a table with the rates through one Clerk and through two, which take `turns` turns of `seconds` each. */
export async function webAppMix(records: number, turns: number, seconds: number): Promise<Table> {
  const { options } = await load("Balsa", fileURLToPath(new URL("../../..", import.meta.url)));
  await using nodes = ProcessCluster.start({ ...options, count: 3 });
  await using first = new Clerk(nodes.addresses, { timeoutMs: 180_000 });
  await using second = new Clerk(nodes.addresses, { timeoutMs: 180_000 });
  const writer = collection(first, "posts", declaration);
  const readers = [writer, collection(second, "posts", declaration)];
  await writer.sync();
  const ids: string[] = [];
  const insert = async (): Promise<void> => {
    const { id } = await writer.insert({ user: randomBelow(users), at: Date.now(), text: record });
    ids.push(id);
  };
  await runCount(fillInFlight, records, (done) => void insert().then(done, fail));

  const call = (reader: typeof writer): Promise<unknown> => {
    const ofUser = { index: "byUser", equals: [randomBelow(users)] } as const;
    switch (randomBelow(4)) {
      case 0:
        return reader.list({ ...ofUser, reverse: true, limit: pageRecords });
      case 1:
        return reader.count(ofUser);
      case 2:
        return reader.get(ids[randomBelow(ids.length)] ?? "");
      default:
        return insert();
    }
  };
  const results = await inTurns(
    readers,
    turns,
    (reader) => measureAtOnce(inFlight, seconds, (done) => void call(reader).then(done, fail)),
  );
  const [, apart = []] = results;
  return {
    title: "A web app: lists, counts, gets and inserts in equal shares",
    note: `one collection, at first of ${shownNumber(records)} records of 1 kB; ${inFlight} calls in flight`,
    columns: ["Clerks", "calls/s (range)", "p99 ms", "share of two Clerks' rate (range)"],
    rows: results.map((own, at) => [
      at === 0 ? "one" : "a second for reads",
      shownRange(own.map(({ perSecond }) => perSecond)),
      median(own.map(({ p99Ms }) => p99Ms)),
      shownRange(own.map(({ perSecond }, turn) => perSecond / (apart[turn]?.perSecond ?? NaN))),
    ]),
  };
}
