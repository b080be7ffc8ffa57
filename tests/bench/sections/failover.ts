/**
 * Measures how long writes are unavailable when the leader is lost. The measure is the longest gap between acknowledged
 * puts.
 *
 * @module
 */
import { Clerk } from "../../../mod.ts";
import { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { fail, value } from "../load.ts";
import { type Findings, shownRange } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { RealLink, type RealNetwork } from "../../lab/harness/real_link.ts";

const inFlight = 4;

/** A failover that takes longer has probably waited for an election timeout, in milliseconds. */
const slowMs = 150;

/**
 * Time in milliseconds for which all nodes must follow one leader before a trial starts. This is a few election
 * timeouts.
 */
const settledMs = 1_000;

/** How long puts run before and after the fault, in milliseconds. */
const beforeMs = 300;
const afterMs = 1_000;

/**
 * Three nodes whose peer traffic can go through proxies, so that a node can be cut off from its peers but not from
 * clients.
 */
class BenchCluster implements AsyncDisposable {
  readonly nodes: ProcessCluster;
  readonly #links: readonly (readonly [ids: string, link: RealLink])[];

  private constructor(nodes: ProcessCluster, links: readonly (readonly [string, RealLink])[]) {
    this.nodes = nodes;
    this.#links = links;
  }

  static start(hasProxies: boolean): BenchCluster {
    const network: RealNetwork = {
      network: new DenoNetwork(),
      random: new SeededRandom("failover"),
      faults: {},
      rpcs: 0,
      bytes: 0,
    };
    const links: [string, RealLink][] = [];
    const commandLine: typeof nodeCommandLine = (settings) => {
      const peers = Object.entries(settings.peers ?? {}).map(([id, address]) => {
        if (id === settings.id || !hasProxies) return [id, address];
        const link = new RealLink(network, address);
        links.push([`${settings.id} ${id}`, link]);
        return [id, link.address];
      });
      return nodeCommandLine({ ...settings, peers: Object.fromEntries(peers) });
    };
    return new BenchCluster(ProcessCluster.start({ commandLine }), links);
  }

  setCut(id: string, isCut: boolean): void {
    for (const [ids, link] of this.#links) if (ids.split(" ").includes(id)) link.isCut = isCut;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.nodes[Symbol.asyncDispose]();
    for (const [, link] of this.#links) link.close();
  }
}

/** Returns the leader once all nodes have followed it for a while. */
async function settledLeader({ nodes }: BenchCluster): Promise<string> {
  await using clerk = nodes.client();
  let leader = "";
  let sinceMs = 0;
  await until("all nodes follow one leader", async () => {
    const statuses = nodes.addresses.map((address) => clerk.status(address, { timeoutMs: 500 }).catch(() => null));
    const [first = null, ...others] = (await Promise.all(statuses)).map((status) => status?.leader ?? null);
    if (first === null || first !== leader || others.some((other) => other !== first)) sinceMs = performance.now();
    leader = first ?? "";
    return performance.now() - sinceMs >= settledMs;
  });
  return leader;
}

/**
 * Sends puts continuously, starting with the leader as their target. Returns the longest time without a reply, in
 * milliseconds.
 */
async function longestGapMs(
  { nodes }: BenchCluster,
  leader: string,
  fault: () => void,
  written: string,
): Promise<number> {
  const first = nodes.peers[leader] ?? "";
  await using clerk = new Clerk([first, ...nodes.addresses.filter((address) => address !== first)], {
    timeoutMs: Infinity,
    // Make the Clerk start with the first address, the leader's. A follower would redirect the Clerk to the leader's
    // proxy, which only nodes should use.
    random: { next: () => 0 },
  });
  await clerk.put("warm", value);
  let lastMs = performance.now();
  const endMs = lastMs + beforeMs + afterMs;
  let longestMs = 0;
  const keepPutting = async (key: string): Promise<void> => {
    while (lastMs < endMs) {
      await clerk.put(key, written).catch(fail);
      const nowMs = performance.now();
      longestMs = Math.max(longestMs, nowMs - lastMs);
      lastMs = nowMs;
    }
  };
  const timer = setTimeout(fault, beforeMs);
  await Promise.all(Array.from({ length: inFlight }, (_, at) => keepPutting(`key${at}`)));
  clearTimeout(timer);
  return longestMs;
}

interface Kind {
  readonly name: string;
  /** Whether the nodes reach each other through proxies. */
  readonly hasProxies?: boolean;
  /** The value of each put; a small one by default. */
  readonly written?: string;
  readonly inject: (cluster: BenchCluster, leader: string) => void;
  readonly undo: (cluster: BenchCluster, leader: string) => void;
}

const restart = ({ nodes }: BenchCluster, leader: string): void => nodes.start(leader);

const killed: Kind = { name: "killed", inject: ({ nodes }, leader) => void nodes.kill(leader), undo: restart };

const kinds: readonly Kind[] = [
  // This row has no fault. It shows how much delay the machine's other load adds to every row.
  { name: "not lost", inject: () => {}, undo: () => {} },
  killed,
  {
    name: "stopped with SIGTERM",
    inject: ({ nodes }, leader) => void nodes.stop(leader),
    undo: restart,
  },
  {
    name: "cut off from its peers",
    hasProxies: true,
    inject: (cluster, leader) => cluster.setCut(leader, true),
    undo: (cluster, leader) => cluster.setCut(leader, false),
  },
  {
    name: "paused with SIGSTOP",
    inject: ({ nodes }, leader) => nodes.pause(leader),
    undo: ({ nodes }, leader) => nodes.resume(leader),
  },
];

export function failover({ trials }: Sizes): Promise<Findings> {
  return measure("The leader is lost", kinds, trials);
}

/** A busy leader often dies with unread bytes, so that its connections are reset instead of closed. */
export function busyFailover({ trials }: Sizes): Promise<Findings> {
  return measure("The leader is lost under puts of 8 kB", [{ ...killed, written: "x".repeat(8_000) }], trials);
}

async function measure(title: string, kinds: readonly Kind[], trials: number): Promise<Findings> {
  const rows: (string | number)[][] = [];
  for (const { name, hasProxies = false, written = value, inject, undo } of kinds) {
    await using cluster = BenchCluster.start(hasProxies);
    const gaps: number[] = [];
    for (let trial = 0; trial < trials; trial++) {
      const leader = await settledLeader(cluster);
      gaps.push(await longestGapMs(cluster, leader, () => inject(cluster, leader), written));
      undo(cluster, leader);
    }
    rows.push([name, trials, shownRange(gaps), gaps.filter((ms) => ms > slowMs).length]);
  }
  return {
    tables: [{
      title,
      note:
        `the longest time without an acknowledged put, with ${inFlight} puts in flight; an election timeout is 300 ms`,
      columns: ["the leader is", "trials", "median ms (range)", `over ${slowMs} ms`],
      rows,
    }],
    charts: [],
  };
}
