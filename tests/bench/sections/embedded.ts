/**
 * A store of one node in the caller's process, beside Deno KV on a local file. Both sync every write. Deno KV needs a
 * flag, so this module runs itself as a program.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import { KvServer } from "../../../mod.ts";
import { inTurns, measure, median } from "../measure.ts";
import { outputOf } from "../peers/processes.ts";
import { type Findings, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const trials = 6;
const value = "v".repeat(100);

export async function embedded({ seconds }: Sizes): Promise<Findings> {
  const args = ["run", "-A", "--no-config", "--unstable-kv", import.meta.url, `${seconds}`];
  return {
    tables: [{
      title: "Calls per second of an embedded store",
      note:
        `one node; durable puts and linearizable gets of 100 bytes; medians and ranges of ${trials} interleaved trials`,
      columns: ["", "in flight", "Balsa", "Deno KV", "share of Deno KV's time"],
      rows: JSON.parse(await outputOf(Deno.execPath(), args)),
    }],
    charts: [],
  };
}

async function compare(seconds: number): Promise<Table["rows"]> {
  const directory = await Deno.makeTempDir();
  const listen = "127.0.0.1:0";
  await using server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir: `${directory}/n1` });
  await using clerk = server.clerk();
  using kv = await Deno.openKv(`${directory}/kv`);
  const calls: Record<string, ((key: string) => Promise<unknown>)[]> = {
    put: [(key) => clerk.put(key, value), (key) => kv.set([key], value)],
    get: [(key) => clerk.get(key), (key) => kv.get([key])],
  };
  const rows: (string | number)[][] = [];
  for (const [name, stores] of Object.entries(calls)) {
    for (const inFlight of [64, 1]) {
      const results = await inTurns(stores, trials, async (call) => {
        let count = 0;
        return (await measure(inFlight, seconds / trials, (done) => void call(`key${count++ % 100}`).then(done)))
          .perSecond;
      });
      const [own = [], other = []] = results;
      rows.push([name, inFlight, shownRange(own), shownRange(other), median(other) / median(own)]);
    }
  }
  return rows;
}

if (import.meta.main) console.log(JSON.stringify(await compare(Number(Deno.args[0]))));
