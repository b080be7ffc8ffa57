/**
 * `holder.ts RECORDS DIRECTORY`: an embedded node that stores records, builds their indexes, and prints the build's seconds.
 * For each number on its input, it reads pages for so many seconds, and prints their mean time in microseconds.
 *
 * @module
 */
import { createInterface } from "node:readline";
import process from "node:process";
import { collection } from "../../../kv/collections/mod.ts";
import { KvServer } from "../../../mod.ts";
import { measureAtOnce } from "../measure.ts";
import { below, declaration, expect, pageRecords, teamOf, teams, usersBelow } from "./users.ts";

const [records, dataDir = ""] = [Number(Deno.args[0]), Deno.args[1]];
await using server = await KvServer.start({ listen: "none", dataDir, onEvent() {} });
await using clerk = server.clerk({ timeoutMs: 60_000 });
await collection(clerk, "users").insertMany(usersBelow(records));

const users = collection(clerk, "users", declaration);
const startMs = performance.now();
await users.sync();
const buildMs = performance.now() - startMs;
expect(await users.count({ index: "email" }) === records && await users.count({ index: "byTeam" }) === records);
console.log(buildMs / 1_000);

/** Starts anywhere in the index, so that the processor's cache does not hold a large store's pages. */
async function readPage(): Promise<void> {
  const to = records - below(records - teams * pageRecords);
  const query = { index: "byTeam", equals: [teamOf(below(teams))], to, reverse: true, limit: pageRecords } as const;
  expect((await users.list(query)).records.length === pageRecords);
}

for await (const seconds of createInterface({ input: process.stdin })) {
  const { perSecond } = await measureAtOnce(1, Number(seconds), (done) => void readPage().then(done));
  console.log(1e6 / perSecond);
}
