/**
 * Compares the throughput of `replicate()` across versions of Balsa: `replicate.ts SECONDS ROUNDS NAME=CHECKOUT …`.
 * Each version runs a cluster of three processes. The clusters are measured in turn, ROUNDS times. Other load on the
 * machine thus affects them alike, and the ratios stay valid. The program also prints the CPU time per call, for the
 * busiest node and for all three nodes together. Linux only.
 *
 * @module
 */
import { connect } from "../../raft/mod.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { median } from "./measure.ts";

interface Calls {
  readonly call: {
    transfer(argument: { readonly from: number; readonly to: number }): Promise<number>;
    raise(): Promise<void>;
  };
}

/** The program of each node. It is a string because it must run against every checkout. */
const program = (checkout: string): string => `
import { replicate } from "file://${checkout}/mod.ts";
const [id, peersJson, folder] = Deno.args;
const peers = JSON.parse(peersJson);
const accounts = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => ["account " + at, 1000]));
const node = await replicate({
  id,
  listen: peers[id],
  peers,
  dataDir: folder + "/" + id,
  state: () => ({ accounts }),
  commands: {
    transfer({ accounts }, { from, to }) {
      accounts["account " + from] -= 1;
      accounts["account " + to] += 1;
      return accounts["account " + from];
    },
    /** Reads every account and writes one. */
    raise({ accounts }) {
      let [max, richest] = [0, ""];
      for (const [name, money] of Object.entries(accounts)) if (money > max) [max, richest] = [money, name];
      accounts[richest] -= 1;
    },
  },
});
await node.read(() => null, { timeoutMs: 60_000 });
`;

const [seconds = "2", rounds = "5", ...versions] = Deno.args;
const started = new AsyncDisposableStack();

interface Cluster {
  readonly name: string;
  readonly client: Calls;
  readonly pids: readonly number[];
}

/** Returns the CPU time of each process, in milliseconds. */
function cpuMs({ pids }: Cluster): number[] {
  return pids.map((pid) => {
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]?.split(" ") ?? [];
    return 10 * (Number(fields[11]) + Number(fields[12]));
  });
}

async function start(version: string): Promise<Cluster> {
  const [name = "", checkout = ""] = version.split("=");
  const nodes = started.use(new ProcessCluster());
  const path = `${nodes.directory}/node.ts`;
  await Deno.writeTextFile(path, program(await Deno.realPath(checkout)));
  for (const id of nodes.ids) {
    const args = ["run", "-qA", "--no-check", "--no-config", path, id, JSON.stringify(nodes.peers), nodes.directory];
    nodes.spawn(id, { args, stderr: "inherit" });
  }
  const client = connect<Calls>(nodes.addresses, { timeoutMs: 60_000 });
  await client.call.transfer({ from: 1, to: 2 });
  return { name, client, pids: nodes.ids.map((id) => nodes.pid(id)) };
}

interface Measured {
  readonly rate: number;
  /** CPU time per call on each node, in microseconds. */
  readonly cpuUs: readonly number[];
}

async function measure(cluster: Cluster, callers: number, isLong: boolean): Promise<Measured> {
  const { call } = cluster.client;
  const before = cpuMs(cluster);
  const endMs = performance.now() + 1000 * Number(seconds);
  let calls = 0;
  await Promise.all(Array.from({ length: callers }, async () => {
    while (performance.now() < endMs) {
      calls++;
      if (isLong) await call.raise();
      else await call.transfer({ from: calls % 1000, to: calls * 7 % 1000 });
    }
  }));
  const cpuUs = cpuMs(cluster).map((ms, at) => 1000 * (ms - (before[at] ?? 0)) / calls);
  return { rate: calls / Number(seconds), cpuUs };
}

try {
  const clusters: Cluster[] = [];
  for (const version of versions) clusters.push(await start(version));
  for (const cluster of clusters) await measure(cluster, 100, false);
  for (const [callers, isLong] of [[1, false], [64, false], [1000, false], [64, true]] as const) {
    const results = clusters.map(() => [] as Measured[]);
    for (let round = 0; round < Number(rounds); round++) {
      for (const [at, cluster] of clusters.entries()) results[at]?.push(await measure(cluster, callers, isLong));
    }
    for (const [at, { name }] of clusters.entries()) {
      const own = results[at] ?? [];
      const ratio = median(own.map(({ rate }, round) => rate / (results[0]?.[round]?.rate ?? 1)));
      const busiest = median(own.map(({ cpuUs }) => Math.max(...cpuUs)));
      const all = median(own.map(({ cpuUs }) => cpuUs.reduce((sum, one) => sum + one)));
      console.log(
        `${callers} in flight${isLong ? ", each reads 1,000 accounts" : ""}: ${name} ${
          Math.round(median(own.map(({ rate }) => rate)))
        }/s, × ${ratio.toFixed(2)}; ${Math.round(busiest)} µs on the busiest node, ${Math.round(all)} µs in total`,
      );
    }
  }
} finally {
  await started.disposeAsync();
}
Deno.exit();
