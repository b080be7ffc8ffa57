/**
 * An operator who looks only at readiness restarts, upgrades and replaces every node under load, in virtual time. There
 * is no HTTP in a simulation, so the operator reads `notReady`, which is the answer of `/readyz`.
 */
import { assertEquals } from "@std/assert";
import { Clerk, KvServer, ShardClerk, ShardController, ShardServer } from "../../../kv/mod.ts";
import { controllerClusterName } from "../../../kv/shards/config.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { until } from "../../support/until.ts";
import { SimulatedCluster } from "../../support/simulated_cluster.ts";

type Kind = "store" | "controller" | "group";

const sites = [1, 2, 3];
const namesOf = (kind: Kind): string[] => sites.map((site) => `${kind}${site}`);
const addressesOf = (kind: Kind): string[] => namesOf(kind).map((name) => `${name}:7001`);

/** The round-trip time between two different sites, in milliseconds; 0 for a local network. */
const layouts: Record<string, (from: number, to: number) => number> = {
  "near": () => 0,
  "one site at 500 ms": (from, to) => from === 3 || to === 3 ? 500 : 0,
  "all sites at 500 ms": () => 500,
  "all sites at 600 ms": () => 600,
};

const rollouts = [
  { name: "restart", version: currentVersion, dataDir: "data" },
  { name: "upgrade", version: currentVersion + 1, dataDir: "data" },
  { name: "replacement", version: currentVersion + 1, dataDir: "empty" },
] as const;

/** Three nodes of each kind, one at each site. */
class Fleet extends SimulatedCluster<KvServer | ShardServer, { kind: Kind }, null, unknown> {
  constructor(simulation: Simulation) {
    super(
      simulation,
      {
        start({ kind, ...node }) {
          const options = { ...node, insecure: true, upgradeAfterMs: 0 };
          return kind === "group"
            ? ShardServer.start({ ...options, group: 1, controllers: addressesOf("controller") })
            : KvServer.start({ ...options, clusterName: kind === "store" ? "balsa" : controllerClusterName });
        },
        connect: () => null,
      },
      { size: 0 },
    );
  }

  async startNode(kind: Kind, id: string, { version, dataDir }: typeof rollouts[number]): Promise<void> {
    const peers = Object.fromEntries(namesOf(kind).map((name) => [name, `${name}:7001`]));
    await this.start(id, { kind, listen: `${id}:7001`, peers, dataDir, version });
  }

  untilReady(step: string): Promise<void> {
    const reasons = (): string[] =>
      this.statuses().filter(({ notReady }) => notReady).map(({ id, notReady }) => `${id}: ${notReady}`);
    const limits = { clock: this.simulation.clock, timeoutMs: 60_000, details: () => reasons().join("; ") };
    return until(`readiness after ${step}`, () => reasons().length === 0, limits);
  }

  statuses(): ReturnType<KvServer["status"]>[] {
    return [...this.servers.values()].map((server) => server.status());
  }
}

async function operate(simulation: Simulation, kinds: readonly Kind[]): Promise<void> {
  const fleet = new Fleet(simulation);
  const nodes = kinds.flatMap((kind) => namesOf(kind).map((id) => [kind, id] as const));
  await Promise.all(nodes.map(([kind, id]) => fleet.startNode(kind, id, rollouts[0])));
  await fleet.untilReady("the deployment");

  const { clock, network, random } = simulation.process("client1").start();
  const options = { clock, network, random, timeoutMs: 120_000 };
  const isSharded = kinds.includes("group");
  await using controller = new ShardController(addressesOf("controller"), { ...options, shardCount: 2 });
  if (isSharded) assertEquals((await controller.join({ 1: addressesOf("group") })).kind, "changed");
  const connect = () =>
    isSharded ? new ShardClerk(addressesOf("controller"), options) : new Clerk(addressesOf("store"), options);
  let [acknowledged, isDone] = [0, false];
  // Each writer waits for its commit, so it takes several to keep the log growing at a distance.
  const writers = Array.from({ length: 8 }, async () => {
    const clerk = connect();
    for (; !isDone; acknowledged++) {
      await clerk.append("k", "x");
      await simulation.sleep(50 + 37 * (acknowledged % 8));
    }
  });
  await until("the load", () => acknowledged > 0, { clock, timeoutMs: 60_000 });

  const probe = connect();
  for (const rollout of rollouts) {
    for (const [kind, id] of nodes) {
      await fleet.stop(id);
      // The other two must be a majority. This delays no later stop, which follows readiness at once.
      await (kind === "controller" ? controller.query() : probe.put("probe", id));
      await fleet.startNode(kind, id, rollout);
      await fleet.untilReady(`the ${rollout.name} of ${id}`);
    }
  }
  isDone = true;
  await Promise.all(writers);
  assertEquals((await probe.get("k")).length, acknowledged);
  const isUpgraded = (): boolean =>
    fleet.statuses().every(({ clusterVersion }) => clusterVersion === currentVersion + 1);
  await until("the new cluster version", isUpgraded, { clock, timeoutMs: 60_000 });
}

for (const [store, kinds] of Object.entries({ plain: ["store"], sharded: ["controller", "group"] } as const)) {
  for (const [layout, roundTripMs] of Object.entries(layouts)) {
    Deno.test(`rollouts that follow readiness keep the majority and end: ${store}, ${layout}`, async () => {
      using simulation = new Simulation({ seed: 1 });
      const machines = [...kinds, "client"].flatMap((kind) => sites.map((site) => ({ name: `${kind}${site}`, site })));
      for (const from of machines) {
        for (const to of machines) {
          const minMs = from.site === to.site ? 0 : roundTripMs(from.site, to.site) / 2;
          if (minMs > 0) simulation.network.setLinkLatency(from.name, to.name, { minMs, maxMs: minMs + 1 });
        }
      }
      await simulation.run(() => operate(simulation, kinds), { timeoutMs: 1_200_000 });
    });
  }
}
