/**
 * The conditions of the matrix: what ordinary clusters meet. None of them takes a workload above capacity.
 *
 * @module
 */
import { addresses, type Cluster, nodes } from "./cluster.ts";

export interface Condition {
  /** Applies before the nodes connect. */
  readonly setUp?: (cluster: Cluster) => void;
  /** Applies before the clients connect. */
  readonly onStarted?: (cluster: Cluster) => Promise<void>;
  /** Applies when the workload starts. `bytesPerSecond` is the width of a link that is narrow for that workload. */
  readonly begin?: (cluster: Cluster, bytesPerSecond: number) => unknown;
  /** Happens once, under load. */
  readonly disturb?: (cluster: Cluster) => unknown;
  /** For a lasting change: the condition whose latency it must reach, instead of the latency before the change. */
  readonly settlesLike?: string;
  /** Whether clients must reconnect, which may reorder the writes in flight. */
  readonly reconnects?: true;
  /** The workloads that are within capacity; all by default. */
  readonly workloads?: readonly string[];
}

const narrowPeers = (cluster: Cluster, bytesPerSecond: number) => cluster.setBandwidth(nodes, bytesPerSecond);

/** Every fsync that starts in the next 1.5 s ends after that time. */
async function stall(cluster: Cluster): Promise<void> {
  for (let leftMs = 1_500; leftMs > 0; leftMs -= 10) {
    cluster.setFsync(leftMs);
    await cluster.simulation.sleep(10);
  }
  cluster.setFsync(0.3);
}

export const conditions: Record<string, Condition> = {
  "lan": {},
  "slow-disks": { begin: (cluster) => cluster.setFsync(150) },
  "uneven-disks": {
    // Latency depends on the time, not on the number of earlier fsyncs, so all checkouts meet the same slow periods.
    async begin(cluster) {
      const random = cluster.random.stream("fsync");
      while (true) {
        for (const id of nodes) cluster.setFsync(5 + 195 * random.next(), [id]);
        await cluster.simulation.sleep(430);
      }
    },
  },
  "distant": { setUp: (cluster) => cluster.setRoundTrip(nodes, 150) },
  "longer-route": {
    setUp: (cluster) => cluster.setRoundTrip(nodes, 20),
    disturb: (cluster) => cluster.setRoundTrip(nodes, 150),
    settlesLike: "distant",
  },
  "narrow-peers": { begin: narrowPeers },
  "narrow-client": { begin: (cluster, bytesPerSecond) => cluster.setBandwidth(["client"], bytesPerSecond) },
  // On narrow links, the backlog outlasts the stall.
  "stall": { begin: narrowPeers, disturb: stall },
  "reset": {
    setUp: (cluster) => cluster.setRoundTrip(["client"], 20),
    async disturb({ simulation }) {
      await simulation.sleep(17); // Replies are now in flight.
      simulation.network.resetConnections("client");
    },
    reconnects: true,
  },
  "silent-leader": { disturb: (cluster) => cluster.cutPower(cluster.leader), reconnects: true },
  "rolling-restart": {
    async disturb(cluster) {
      for (const id of [cluster.leader, ...cluster.followers]) {
        await cluster.stopNode(id);
        await cluster.simulation.sleep(200);
        await cluster.startNode(id);
        await cluster.simulation.sleep(830);
      }
    },
    reconnects: true,
  },
  "dead-follower": { begin: (cluster) => cluster.cutPower(cluster.followers[0]!) },
  "wrong-clock": { begin: ({ simulation, leader }) => simulation.process(leader).time.jumpWall(3_600_000) },
  // The leader starts at a distant site.
  "preferred-leader": {
    setUp(cluster) {
      cluster.options = { preferredLeaders: ["n1", "n2"] };
      cluster.setRoundTrip(["n3"], 80);
    },
    onStarted: ({ library, simulation }) =>
      new library.MembersClient(addresses, simulation.process("operator").start()).lead("n3"),
    // The disturbance is the leader's own transfer, about 5 s after it took over.
    disturb() {},
    settlesLike: "lan",
    reconnects: true,
  },
  // The leader's connections break, and each new one takes three round trips.
  "distant-tls": {
    setUp(cluster) {
      cluster.simulation.network.chargeForTls();
      cluster.setRoundTrip(nodes, 350);
    },
    disturb: ({ simulation, leader }) => simulation.network.resetConnections(leader),
    reconnects: true,
    workloads: ["sequential"],
  },
};
