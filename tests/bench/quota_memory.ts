/**
 * Measures the resident memory of nodes whose store is full, and prints two tables in MiB. Peaks are `VmHWM` of Linux,
 * which covers the whole life of a process.
 *
 * The first table has a row for each kind of data and a column for each phase. Each value is the maximum over the nodes
 * that take part in the phase. The second has a row for each load of `memory_loads.ts`, and a column for each runtime,
 * with and without the flags of `docs/memory.md`. The exit code is 1 if one of its peaks exceeds the rule of that page.
 *
 * The arguments are `[MIB [KIND or LOAD…]]`, where `MIB` is the heap's limit in the first table, and the quota in the
 * second. With `SOURCES=DIRECTORY`, the nodes of the second table run another checkout.
 *
 * @module
 */
import { fileURLToPath, pathToFileURL } from "node:url";
import { Clerk, realPlatform } from "../../mod.ts";
import { type DataKindName, dataKinds } from "../support/data_kinds.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { runQuotaCycle } from "../support/quota_cycle.ts";
import { type MemoryLoad, memoryLoads } from "./memory_loads.ts";
import { slowClock } from "./slow_clock.ts";

const flags = ["--heap-growing-percent=50", "--initial-heap-size=192"];
const deno = [Deno.execPath(), "run", "-A", "--no-config"];
const runtimes = {
  "Deno with flags": [...deno, `--v8-flags=${flags}`],
  "Deno": deno,
  "Node with flags": ["node", ...flags],
  "Node": ["node"],
};

function mebibytesOf(pids: readonly number[], field: "VmRSS" | "VmHWM"): number {
  const pattern = new RegExp(`${field}:\\s+(\\d+)`);
  const kibibytes = pids.map((pid) => Number(pattern.exec(Deno.readTextFileSync(`/proc/${pid}/status`))?.[1]));
  return Math.round(Math.max(...kibibytes) / 1024);
}

async function rowOf(name: string, heapMebibytes: number): Promise<(string | number)[]> {
  const row: (string | number)[] = [name];
  await runQuotaCycle({
    kind: dataKinds[name as DataKindName],
    heapMebibytes,
    timeoutMs: 600_000,
    onPhase(phase, pids, { quotaBytes, keys }) {
      if (phase === "full") row.push(keys, Math.round(quotaBytes / 2 ** 20), mebibytesOf(pids, "VmRSS"));
      else row.push(mebibytesOf(pids, "VmHWM"));
    },
  });
  return row;
}

/** Runs a load on a single node. */
async function peakOf(
  load: MemoryLoad,
  [program = "", ...args]: readonly string[],
  quotaBytes: number,
): Promise<{ readonly mebibytes: number; readonly remark: string }> {
  const script = fileURLToPath(new URL("embedded_node.ts", import.meta.url));
  const sources = Deno.env.get("SOURCES") ?? fileURLToPath(new URL("../..", import.meta.url));
  const url = pathToFileURL(`${sources}/mod.ts`).href;
  const { slowdown } = load;
  await using nodes = ProcessCluster.start({
    count: 1,
    program: () => program,
    commandLine: (settings) => [...args, script, url, JSON.stringify({ ...settings, quotaBytes, slowdown })],
    env: {},
  });
  const [id = ""] = nodes.ids;
  const clock = slowClock(realPlatform.clock, slowdown);
  const remark = await load.run(() => new Clerk(nodes.addresses, { clock, timeoutMs: Infinity }), quotaBytes);
  return { mebibytes: mebibytesOf([nodes.pid(id)], "VmHWM"), remark };
}

async function printKinds(names: readonly string[], heapMebibytes: number): Promise<void> {
  console.log("| Data | Keys | Quota | Full | Peak under writes | Peak in catch-up | Peak in restart |");
  console.log(`|${" --- |".repeat(7)}`);
  for (const name of names) console.log(`| ${(await rowOf(name, heapMebibytes)).join(" | ")} |`);
  console.log();
}

/** Returns whether all peaks are within the rule. */
async function printLoads(names: readonly string[], givenMebibytes?: number): Promise<boolean> {
  let isWithinRule = true;
  console.log(`| Load | Quota | Rule | ${Object.keys(runtimes).join(" | ")} |`);
  console.log(`|${" --- |".repeat(7)}`);
  for (const name of names) {
    const load = memoryLoads[name] as MemoryLoad;
    const quotaMebibytes = givenMebibytes ?? load.quotaMebibytes;
    const rule = 384 + 2 * quotaMebibytes;
    const cells: string[] = [];
    for (const command of Object.values(runtimes)) {
      const { mebibytes, remark } = await peakOf(load, command, quotaMebibytes * 2 ** 20);
      isWithinRule &&= mebibytes <= rule;
      cells.push(remark === "" ? `${mebibytes}` : `${mebibytes} (${remark})`);
    }
    console.log(`| ${name} | ${quotaMebibytes} | ${rule} | ${cells.join(" | ")} |`);
  }
  return isWithinRule;
}

if (import.meta.main) {
  const [size, ...given] = Deno.args;
  const mebibytes = size === undefined ? undefined : Number(size);
  const usual = ["ASCII", "wide text", "bytes", "records", "tiny keys", ...Object.keys(memoryLoads)];
  const { kinds, loads } = Object.groupBy(given.length > 0 ? given : usual, (name) => {
    if (Object.hasOwn(dataKinds, name)) return "kinds";
    if (Object.hasOwn(memoryLoads, name)) return "loads";
    throw new Error(`Unknown kind or load "${name}"; use ${Object.keys({ ...dataKinds, ...memoryLoads }).join("; ")}`);
  });
  if (kinds !== undefined) await printKinds(kinds, mebibytes ?? 256);
  if (loads !== undefined && !await printLoads(loads, mebibytes)) Deno.exitCode = 1;
}
