/**
 * Measures how the default settings cope with high latency and low bandwidth between nodes.
 *
 * @module
 */
import type { Clerk } from "../../../kv/mod.ts";
import { median } from "../measure.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { type LinkProfile, SlowLink } from "../slow_link.ts";
import { InProcessCluster } from "../../support/in_process_cluster.ts";

/** The links to measure, as pairs of round-trip time in milliseconds and bandwidth in Mbit/s. */
const links: readonly (readonly [roundTripMs: number, megabits: number])[] = [
  [1, 1_000],
  [20, 100],
  [100, 100],
  [200, 16],
  [400, 16],
  [600, 16],
  [20, 16],
  [20, 2],
  [20, 1],
];

/** Three servers in this process, with a slow link between each pair. Clients connect to the servers directly. */
class DistantServers extends InProcessCluster {
  readonly clerk: Clerk = this.client({ timeoutMs: 120_000 });
  readonly #links: (readonly [from: string, to: string, link: SlowLink])[] = [];

  static async over(profile: LinkProfile): Promise<DistantServers> {
    const cluster = new DistantServers(3);
    await Promise.all(
      Object.keys(cluster.peers).map((id) => {
        const peers = { ...cluster.peers };
        for (const [other, address] of Object.entries(cluster.peers)) {
          if (other === id) continue;
          const link = new SlowLink(() => Number(address.split(":")[1]), profile);
          cluster.#links.push([id, other, link]);
          peers[other] = link.address;
        }
        return cluster.start(id, { peers });
      }),
    );
    return cluster;
  }

  get term(): number {
    return Math.max(...[...this.servers.values()].map((server) => server.status().term));
  }

  /** Partitions the leader from the other servers by silently dropping its traffic. */
  cutLeaderOff(): void {
    const leader = [...this.servers].find(([, server]) => server.status().role === "leader")?.[0];
    for (const [from, to, link] of this.#links) if (from === leader || to === leader) link.isCut = true;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.clerk.close();
    for (const [, , link] of this.#links) link[Symbol.dispose]();
    await Promise.all(Object.keys(this.peers).map((id) => this.stop(id)));
    await super[Symbol.asyncDispose]();
  }
}

async function seconds(work: () => Promise<unknown>): Promise<number> {
  const sinceMs = performance.now();
  await work();
  return (performance.now() - sinceMs) / 1_000;
}

async function row(roundTripMs: number, megabits: number, trials: number): Promise<(string | number)[]> {
  const profile = { delayMs: roundTripMs / 2, bytesPerSecond: megabits * 1e6 / 8 };
  const sinceMs = performance.now();
  await using servers = await DistantServers.over(profile);
  const { clerk } = servers;
  await clerk.put("ready", "yes");
  const startS = (performance.now() - sinceMs) / 1_000;
  const { term } = servers;
  const puts: number[] = [];
  for (let n = 0; n < trials; n++) puts.push(await seconds(() => clerk.put("k", `${n}`)));
  const largeS = await seconds(() => clerk.put("large", "x".repeat(1_000_000)));
  const elections = servers.term - term;
  servers.cutLeaderOff();
  const lostS = await seconds(() => clerk.put("k", "after"));
  const medianMs = 1_000 * median(puts);
  return [roundTripMs, megabits, startS, medianMs, largeS, elections, lostS];
}

/** Measures three servers with the default settings over each kind of link. */
export async function distance({ trials }: Sizes): Promise<Findings> {
  const rows: (string | number)[][] = [];
  for (const [roundTripMs, megabits] of links) rows.push(await row(roundTripMs, megabits, trials));
  return {
    tables: [{
      title: "Distant nodes and slow links",
      note: "three servers with the default settings; the client connects directly to all of them",
      columns: ["round trip ms", "Mbit/s", "first put s", "put ms", "1 MB put s", "elections", "failover s"],
      rows,
    }],
    charts: [],
  };
}
