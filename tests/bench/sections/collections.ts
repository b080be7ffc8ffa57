/**
 * A collection on one embedded node: its calls beside SQLite and kvdex, and how a page and a build grow with it.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { linesOf } from "../../simulation/swarm.ts";
import type { Comparison } from "../collections/compare.ts";
import { pageRecords, teams } from "../collections/users.ts";
import { inTurns, median } from "../measure.ts";
import { outputOf, PeerProcesses } from "../peers/processes.ts";
import { type Findings, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const pageTrials = 6;

export async function collections({ keys, seconds }: Sizes): Promise<Findings> {
  // By default 40,000, 200,000 and a million. Each team must fill a page.
  const small = Math.max(Math.round(0.4 * keys), 2 * teams * pageRecords);
  const tables = [await comparisonTable(small, seconds), await growthTable([small, 5 * small, 25 * small], seconds)];
  return { tables, charts: [] };
}

function commandOf(script: string, flag: string, ...args: unknown[]): [program: string, args: string[]] {
  const path = fileURLToPath(new URL(`../collections/${script}`, import.meta.url));
  return [Deno.execPath(), ["run", "-qA", "--no-config", "--no-code-cache", flag, path, ...args.map(String)]];
}

async function comparisonTable(records: number, seconds: number): Promise<Table> {
  const command = commandOf("compare.ts", "--unstable-kv", records, seconds, await Deno.makeTempDir());
  const results: Comparison = JSON.parse(await outputOf(...command));
  return {
    title: `Calls per second on ${records} records with a unique and a secondary index`,
    note: "durable writes; medians and ranges of interleaved trials; kvdex needs JSR, or a module's URL in KVDEX",
    columns: ["", "in flight", "round trips", "Balsa", "SQLite", "kvdex", "multiple of kvdex's rate"],
    rows: results.map(({ call, inFlight, roundTrips, perSecond: [balsa = [], sqlite = [], kvdex] }) => [
      call,
      inFlight,
      roundTrips ?? "-",
      shownRange(balsa),
      shownRange(sqlite),
      ...kvdex === undefined ? ["-", "-"] : [shownRange(kvdex), median(balsa) / median(kvdex)],
    ]),
  };
}

/** A process with a store, whose indexes are built. */
interface Holder {
  readonly records: number;
  readonly buildSeconds: number;
  /** Reads pages, and returns their mean time in microseconds. */
  timePages(seconds: number): Promise<number>;
}

async function startHolder(processes: PeerProcesses, records: number): Promise<Holder> {
  // The quota follows the heap's limit.
  const heap = "--v8-flags=--max-old-space-size=4096";
  const command = commandOf("holder.ts", heap, records, `${processes.directory}/${records}`);
  const child = processes.start(...command, { stdin: "piped", stdout: "piped", stderr: "inherit" });
  const input = child.stdin.getWriter();
  const lines = linesOf(child.stdout);
  const nextLine = async (): Promise<string> => {
    const { value } = await lines.next();
    if (value === undefined) throw new Error(`Cannot measure ${records} records: their node has exited`);
    return value;
  };
  return {
    records,
    buildSeconds: Number(await nextLine()),
    async timePages(seconds) {
      await input.write(new TextEncoder().encode(`${seconds}\n`));
      return Number(await nextLine());
    },
  };
}

async function growthTable(sizes: readonly number[], seconds: number): Promise<Table> {
  await using processes = await PeerProcesses.create();
  const holders: Holder[] = [];
  for (const records of sizes) holders.push(await startHolder(processes, records));
  const pages = await inTurns(holders, pageTrials, (holder) => holder.timePages(2 * seconds / pageTrials));
  return {
    title: "A page of 20, and a build of both indexes, by the number of records",
    note: "pages start anywhere, in interleaved trials; each build runs once",
    columns: ["records", "page µs", "multiple", "build s", "µs per record"],
    rows: holders.map(({ records, buildSeconds }, at) => [
      records,
      shownRange(pages[at] ?? []),
      median(pages[at] ?? []) / median(pages[0] ?? []),
      buildSeconds,
      1e6 * buildSeconds / records,
    ]),
  };
}
