/**
 * Measures puts through a relay beside direct ones, and what a crowd of relayed clients costs the relaying node.
 *
 * @module
 */
import { Clerk, realPlatform } from "../../../mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { Network, Socket } from "../../../raft/common/ports/network.ts";
import { reachingOnly } from "../../support/relays.ts";
import { times } from "../limits/trial.ts";
import { fail, LoadedCluster, residentBytes, value, warmUp } from "../load.ts";
import { inTurns, measure, type Measurement, median, type Operation } from "../measure.ts";
import type { Findings, Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** Each stalled client requests this many values of 1 MB. */
const unreadValues = 20;
const stalledClients = 10;

function putsOf(clerk: Clerk): Operation {
  let serial = 0;
  return (done) => void clerk.put(`key${serial++ % 10_000}`, value).then(done, fail);
}

async function comparePaths(cluster: LoadedCluster, follower: string, { seconds, trials }: Sizes): Promise<Table> {
  await using relayed = new Clerk([follower], { network: reachingOnly(realPlatform.network, follower) });
  const paths = [{ name: "direct", puts: putsOf(cluster.clerk) }, { name: "relayed", puts: putsOf(relayed) }];
  for (const { puts } of paths) await warmUp(64, seconds, puts);
  const rows: (string | number)[][] = [];
  for (const inFlight of [1, 256]) {
    const results = await inTurns(paths, trials, ({ puts }) => measure(inFlight, seconds, puts));
    for (const [at, { name }] of paths.entries()) {
      const medianOf = (field: keyof Measurement): number => median(results[at]?.map((one) => one[field]) ?? []);
      rows.push([name, inFlight, medianOf("perSecond"), medianOf("p50Ms"), medianOf("p99Ms")]);
    }
  }
  const columns = ["path", "in flight", "puts/s", "median ms", "p99 ms"];
  return { title: "Direct and relayed puts", note: `100-byte values; medians of ${trials} trials`, columns, rows };
}

async function crowdOneNode({ nodes, clerk }: LoadedCluster, followerId: string, crowd: number): Promise<Table> {
  const follower = nodes.peers[followerId] ?? "";
  const { term } = await clerk.status(follower);
  const rows: (string | number)[][] = [];
  const record = async (load: string): Promise<void> => {
    const elections = (await clerk.status(follower)).term - term;
    rows.push([load, Math.round(residentBytes(nodes.pid(followerId)) / 2 ** 20), elections]);
  };
  await using clients = new AsyncDisposableStack();
  const open = async (network: Network): Promise<Clerk> => {
    const client = clients.use(new Clerk([follower], { network: reachingOnly(network, follower), timeoutMs: 60_000 }));
    await client.put("crowd", value);
    return client;
  };
  await clerk.put("large", "v".repeat(1_000_000));
  await record("none");

  const all = await times(crowd, 64, () => open(realPlatform.network));
  await times(10 * crowd, 256, async (at) => await all[at % crowd]?.put("crowd", value));
  await record(`${crowd} relayed clients write`);

  const sockets: Socket[] = [];
  const connect: Network["connect"] = async (...dial) => {
    const socket = await realPlatform.network.connect(...dial);
    sockets.push(socket);
    return socket;
  };
  const stalled = await times(stalledClients, 1, () => open({ listen: realPlatform.network.listen, connect }));
  for (const socket of sockets) socket.setPaused(true);
  const reads: Promise<unknown>[] = [];
  for (let count = 0; count < unreadValues; count++) {
    // One turn's reads would share a reply.
    await sleep(realPlatform.clock, 50);
    reads.push(...stalled.map((client) => client.get("large")));
  }
  await record(`${stalledClients} more leave ${unreadValues} MB each unread`);
  for (const socket of sockets) socket.setPaused(false);
  await Promise.all(reads);
  return {
    title: "The relaying node",
    note: "each load adds to the last",
    columns: ["load", "MiB", "elections"],
    rows,
  };
}

export async function relay(sizes: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const leader = await cluster.nodes.leader();
  const follower = cluster.nodes.ids.find((id) => id !== leader) ?? "";
  const paths = await comparePaths(cluster, cluster.nodes.peers[follower] ?? "", sizes);
  return { tables: [paths, await crowdOneNode(cluster, follower, sizes.clerks)], charts: [] };
}
