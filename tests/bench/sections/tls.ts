/**
 * Measures the cost of TLS by alternating puts between two clusters, one with TLS and one without.
 *
 * @module
 */
import { makeCertificates } from "../../../shell/cli/tls.ts";
import { LoadedCluster, measureCost } from "../load.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const concurrencies = [1, 64, 1000];
const keys = 10_000;
/** The number of rounds. The best round is reported, because other load on the machine can only make a round slower. */
const rounds = 3;

export async function tls({ seconds }: Sizes): Promise<Findings> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-bench-tls-" });
  try {
    await makeCertificates({ directory, peers: { node: "127.0.0.1:1" }, days: 1 });
    const files = { cert: `${directory}/node.crt`, key: `${directory}/node.key`, ca: `${directory}/ca.crt` };
    await using plain = await LoadedCluster.start();
    await using secured = await LoadedCluster.start(3, files);
    const clusters = [plain, secured];
    const rows: number[][] = [];
    for (const concurrency of concurrencies) {
      const best = [0, 0];
      const cpuMicroseconds = [Infinity, Infinity];
      for (let round = 0; round < rounds; round++) {
        for (const [at, cluster] of clusters.entries()) {
          const pids = [...cluster.pids, Deno.pid];
          const cost = await measureCost(pids, concurrency, seconds / rounds, cluster.puts(keys));
          best[at] = Math.max(best[at] ?? 0, cost.perSecond);
          cpuMicroseconds[at] = Math.min(cpuMicroseconds[at] ?? Infinity, cost.cpuMicroseconds);
        }
      }
      const [without = NaN, withTls = NaN] = best;
      rows.push([concurrency, Math.round(without), Math.round(withTls), withTls / without, ...cpuMicroseconds]);
    }
    return {
      tables: [{
        title: "Puts with and without TLS",
        note: "three nodes each, 100-byte values; CPU time covers all nodes and the Clerk",
        columns: ["in flight", "without, ops/s", "with, ops/s", "ratio", "µs of CPU without", "µs of CPU with"],
        rows,
      }],
      charts: [],
    };
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}
