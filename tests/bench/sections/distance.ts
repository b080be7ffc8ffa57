/**
 * Measures how the default settings cope with high latency and low bandwidth between nodes.
 *
 * @module
 */
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { median } from "../measure.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { type LinkProfile, SlowLink } from "../slow_link.ts";
import { freePorts } from "../../support/free_ports.ts";

const names = ["n1", "n2", "n3"] as const;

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
class DistantServers implements AsyncDisposable {
  readonly clerk: Clerk;
  readonly #servers = new Map<string, KvServer>();
  readonly #links: (readonly [from: string, to: string, link: SlowLink])[] = [];
  readonly #directory = Deno.makeTempDirSync({ prefix: "balsa-links-" });

  private constructor(ports: ReadonlyMap<string, number>) {
    this.clerk = new Clerk([...ports.values()].map((port) => `127.0.0.1:${port}`), { timeoutMs: 120_000 });
  }

  static async start(profile: LinkProfile): Promise<DistantServers> {
    const ports = new Map(names.map((name) => [name, freePorts(1)[0] ?? 0]));
    const all = new DistantServers(ports);
    await Promise.all(names.map(async (id) => {
      const peers: Record<string, string> = { [id]: `127.0.0.1:${ports.get(id)}` };
      for (const other of names) {
        if (other === id) continue;
        const link = new SlowLink(() => ports.get(other) ?? 0, profile);
        all.#links.push([id, other, link]);
        peers[other] = link.address;
      }
      const dataDir = `${all.#directory}/${id}`;
      all.#servers.set(id, await KvServer.start({ id, listen: peers[id] ?? "", peers, dataDir }));
    }));
    return all;
  }

  get term(): number {
    return Math.max(...[...this.#servers.values()].map((server) => server.status().term));
  }

  /** Partitions the leader from the other servers by silently dropping its traffic. */
  cutLeaderOff(): void {
    const leader = [...this.#servers].find(([, server]) => server.status().role === "leader")?.[0];
    for (const [from, to, link] of this.#links) if (from === leader || to === leader) link.isCut = true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.clerk.close();
    for (const [, , link] of this.#links) link[Symbol.dispose]();
    await Promise.all([...this.#servers.values()].map((server) => server[Symbol.asyncDispose]()));
    await Deno.remove(this.#directory, { recursive: true });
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
  await using servers = await DistantServers.start(profile);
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
