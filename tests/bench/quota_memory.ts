/**
 * Measures the resident memory of nodes whose store is full: `deno run -A quota_memory.ts [HEAP_MIB [KIND…]]` prints a
 * table in MiB. It has one row for each kind of data and one column for each phase. Each value is the maximum over the
 * nodes that take part in the phase. Peaks are `VmHWM` of Linux, which covers the whole life of a process.
 *
 * @module
 */
import { type DataKindName, dataKinds } from "../support/data_kinds.ts";
import { runQuotaCycle } from "../support/quota_cycle.ts";

function mebibytesOf(pids: readonly number[], field: "VmRSS" | "VmHWM"): number {
  const pattern = new RegExp(`${field}:\\s+(\\d+)`);
  const kibibytes = pids.map((pid) => Number(pattern.exec(Deno.readTextFileSync(`/proc/${pid}/status`))?.[1]));
  return Math.round(Math.max(...kibibytes) / 1024);
}

async function rowOf(name: string, heapMebibytes: number): Promise<(string | number)[]> {
  if (!Object.hasOwn(dataKinds, name)) throw new Error(`Unknown kind "${name}"; use ${Object.keys(dataKinds)}`);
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

if (import.meta.main) {
  const [heap = "256", ...names] = Deno.args;
  console.log("| Data | Keys | Quota | Full | Peak under writes | Peak in catch-up | Peak in restart |");
  console.log(`|${" --- |".repeat(7)}`);
  for (const name of names.length > 0 ? names : ["ASCII", "wide text", "bytes", "records", "tiny keys"]) {
    console.log(`| ${(await rowOf(name, Number(heap))).join(" | ")} |`);
  }
}
