/**
 * What it costs to start a store that has a past, beside Deno KV, and a large store, beside the last release. A million
 * lone writes need as many fsyncs, so set `TMPDIR` to a tmpfs.
 *
 * @module
 */
import { fileURLToPath, pathToFileURL } from "node:url";
import { commits } from "../../releases/releases.ts";
import { freeAddress } from "../../support/free_ports.ts";
import type { Run, StartCost } from "../aged_store.ts";
import { inTurns, median } from "../measure.ts";
import { showStep } from "../progress.ts";
import type { Findings, Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { checkOut } from "./releases.ts";

const release = Object.keys(commits).at(-1) ?? "";
const ownUrl = new URL("../../../mod.ts", import.meta.url).href;
const program = fileURLToPath(new URL("../aged_store.ts", import.meta.url));
const trials = 3;
const batched = 1_000;

type Load = Pick<Run, "keys" | "valueBytes" | "inFlight" | "addresses">;

function commandOf(run: Run, stdin: "null" | "piped" = "null"): Deno.Command {
  const args = ["run", "-A", "--no-config", "--unstable-kv", program, JSON.stringify(run)];
  return new Deno.Command(Deno.execPath(), { args, stdin, stderr: "inherit" });
}

async function costOf(run: Run): Promise<StartCost> {
  const { success, signal, stdout } = await commandOf(run).output();
  if (run.end === "kill" ? signal !== "SIGKILL" : !success) throw new Error(`Cannot run ${JSON.stringify(run)}`);
  return JSON.parse(new TextDecoder().decode(stdout));
}

function medianOf(costs: readonly StartCost[]): StartCost {
  const of = (field: keyof StartCost): number => median(costs.map((cost) => cost[field]));
  return { importMs: of("importMs"), ms: of("ms"), cpuMs: of("cpuMs"), residentMiB: of("residentMiB") };
}

async function medianCostOf(run: Run): Promise<StartCost> {
  return medianOf((await inTurns([run], trials, costOf)).flat());
}

/** Returns a run without writes, in a new directory that is removed on disposal. */
async function newStore(url: string | null, load: Load): Promise<Run & AsyncDisposable> {
  const directory = await Deno.makeTempDir();
  const remove = (): Promise<void> => Deno.remove(directory, { recursive: true });
  return { ...load, url, directory, writes: 0, end: "close", [Symbol.asyncDispose]: remove };
}

async function releaseUrl(): Promise<string> {
  const directory = await checkOut(commits[release] ?? release);
  if (directory === null) throw new Error(`Cannot compare with ${release}: fetch the whole Git history`);
  return pathToFileURL(`${directory}/mod.ts`).href;
}

/** Ages one store in steps. */
async function balsaRows(load: Load, pasts: readonly number[]): Promise<Table["rows"]> {
  await using store = await newStore(ownUrl, load);
  const isMember = load.addresses.length > 0;
  await using _others = isMember ? commandOf({ ...store, hosts: [1, 2] }, "piped").spawn() : null;
  const name = `${isMember ? "member of 3" : "single"}, ${load.inFlight === 1 ? "lone" : "batched"}`;
  const rows: Table["rows"][number][] = [];
  let youngMs: number | undefined;
  for (const [at, past] of pasts.entries()) {
    showStep(`${name}: ${load.keys} keys, ${past} overwrites`);
    await costOf({ ...store, writes: past - (pasts[at - 1] ?? -load.keys), end: "kill" });
    const killed = await costOf(store);
    const closed = await medianCostOf(store);
    youngMs ??= closed.ms;
    const afterClose = [closed.importMs, closed.ms, closed.cpuMs, closed.ms / youngMs, closed.residentMiB];
    rows.push([name, load.keys, past, ...afterClose, killed.ms, killed.residentMiB]);
  }
  return rows;
}

async function denoKvRows(load: Load, pasts: readonly number[]): Promise<Table["rows"]> {
  await using store = await newStore(null, load);
  const rows: Table["rows"][number][] = [];
  for (const [at, past] of pasts.entries()) {
    showStep(`Deno KV: ${load.keys} keys, ${past} overwrites`);
    await costOf({ ...store, writes: past - (pasts[at - 1] ?? -load.keys), end: "kill" });
    const killed = await costOf(store);
    const closed = await medianCostOf(store);
    rows.push([load.keys, past, closed.ms, closed.residentMiB, killed.ms]);
  }
  return rows;
}

/** Starts of small stores after many writes. */
export async function agedStart({ entries }: Sizes): Promise<Findings> {
  // By default, the third is near the longest log: lone writes of one key are about to cause a regular snapshot.
  const pasts = [0, 0.2, 0.6, 1].map((share) => Math.round(share * entries));
  const rows = [];
  const peerRows = [];
  for (const [keys, valueBytes] of [[1, 8], [10_000, 100]] as const) {
    const load = { keys, valueBytes, inFlight: batched, addresses: [] };
    rows.push(...await balsaRows({ ...load, inFlight: 1 }, pasts));
    rows.push(...await balsaRows(load, pasts));
    rows.push(...await balsaRows({ ...load, addresses: Array.from({ length: 3 }, freeAddress) }, pasts));
    peerRows.push(...await denoKvRows(load, pasts));
  }
  const closed = ["import, ms", "start, ms", "CPU ms", "times no past", "MiB"];
  return {
    tables: [{
      title: "The start of a store with a past",
      note: `up to the first answered write; medians of ${trials} starts after a close, then single starts`,
      columns: ["", "keys", "overwrites", ...closed, "after kill -9, ms", "MiB"],
      rows,
    }, {
      title: "The same for Deno KV",
      note: "",
      columns: ["keys", "overwrites", "ms", "MiB", "after kill -9, ms"],
      rows: peerRows,
    }],
    charts: [],
  };
}

/** Starts of large stores that the release has written. Each start is killed, so that it saves no snapshot. */
export async function largeStart(sizes: Sizes): Promise<Findings> {
  const oldUrl = await releaseUrl();
  const rows = [];
  for (const keys of [sizes.keys, 10 * sizes.keys]) {
    showStep(`${keys} keys`);
    await using store = await newStore(oldUrl, { keys, valueBytes: 1_000, inFlight: batched, addresses: [] });
    await costOf({ ...store, writes: keys });
    const [own = [], old = []] = await inTurns(
      [ownUrl, oldUrl],
      trials,
      (url) => costOf({ ...store, url, end: "kill" }),
    );
    const cells = [own, old].map(medianOf).flatMap(({ ms, residentMiB }) => [ms, residentMiB]);
    rows.push([keys / 1_000, ...cells, medianOf(own).ms / medianOf(old).ms]);
  }
  const columns = ["MB", "ms", "MiB", `${release}, ms`, "MiB", "share of its time"];
  const note = `values of 1 kB; the same directory; medians of ${trials} interleaved starts`;
  return { tables: [{ title: "The start of a large store", note, columns, rows }], charts: [] };
}
