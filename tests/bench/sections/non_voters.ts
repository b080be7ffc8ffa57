/**
 * Measures the latency of writes beside four non-voters. It runs in virtual time, because seven processes would compete
 * for the cores of one machine.
 *
 * @module
 */
import { conditions, measureWrites, writeLoad } from "../../simulation/non_voters/latency.ts";
import type { Findings } from "../report.ts";

/** Has one row for each state of the non-voters. */
export async function nonVoters(): Promise<Findings> {
  const rows: (string | number)[][] = [];
  for (const condition of conditions) {
    const { writes, failed, snapshots, p50, p99, max } = await measureWrites(1, condition);
    rows.push([condition, writes, failed, snapshots, p50, p99, max]);
  }
  const { perSecond, valueBytes, seconds } = writeLoad;
  return {
    tables: [{
      title: "Writes of three voters beside four non-voters",
      note: `simulated, in virtual time; ${perSecond} puts of ${valueBytes} bytes per second, for ${seconds} s`,
      columns: ["non-voters", "writes", "failed", "snapshots", "p50 ms", "p99 ms", "max ms"],
      rows,
    }],
    charts: [],
  };
}
