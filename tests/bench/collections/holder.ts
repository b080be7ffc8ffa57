/**
 * `holder.ts RECORDS ADDRESS DIRECTORY`: an embedded node that stores records without an index, and then prints a line.
 * For each number on its input, it reads pages for so many seconds, and prints their mean time in microseconds.
 *
 * @module
 */
import { createInterface } from "node:readline";
import process from "node:process";
import { collection } from "../../../kv/collections/mod.ts";
import { KvServer } from "../../../mod.ts";
import { measureAtOnce } from "../measure.ts";
import { below, declaration, expect, fill, pageRecords, teamOf, teams, userOf } from "./users.ts";

const [records, listen, dataDir = ""] = [Number(Deno.args[0]), Deno.args[1], Deno.args[2]];
await using server = await KvServer.start({ listen, dataDir, onEvent() {} });
await using clerk = server.clerk({ timeoutMs: 60_000 });
const bare = collection(clerk, "users");
await fill(records, (n) => bare.insert(userOf(n)));
console.log("filled");

const users = collection(clerk, "users", declaration);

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
