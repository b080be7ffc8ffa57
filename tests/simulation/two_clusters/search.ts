/**
 * Clients reach a remote cluster through a tunnel, while a local cluster answers at the addresses that the remote nodes
 * report. The local cluster must not change, none of its data may be returned, and each call must get through.
 *
 * @module
 */
import { AssertionError } from "@std/assert";
import type { Network } from "../../../raft/common/ports/network.ts";
import { MembersClient } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { cut } from "../../support/relays.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { until } from "../../support/until.ts";
import { type Call, shardCalls } from "./calls.ts";
import { Site } from "./site.ts";
import { addresses, type Other, peers, type System, systems } from "./systems.ts";

const tunnelAddress = "127.0.0.1:8001";
/** A further tunnel, to n3. Only the clients of the condition "address reused" are given it. */
const secondAddress = "127.0.0.1:8003";
const tunnelEnds = { leader: "n1", follower: "n2" };
const faultMs = 4_000;

interface World {
  readonly simulation: Simulation;
  readonly remote: Site;
  readonly tunnel: { readonly end: string; isDown: boolean; dialMs: number; isSecondReused: boolean };
}

async function killForAWhile({ simulation, remote }: World, ids: readonly string[]): Promise<void> {
  for (const id of ids) remote.kill(id);
  await simulation.sleep(faultMs);
  for (const id of ids) await remote.restart(id);
}

function loseMajority(world: World): Promise<void> {
  return killForAWhile(world, Object.keys(peers).filter((id) => id !== world.tunnel.end));
}

async function removeTunnelEnd({ simulation, remote, tunnel }: World): Promise<void> {
  await new MembersClient(addresses, remote.client).remove(tunnel.end);
  await until("the node waits", () => remote.isWaiting(tunnel.end), { clock: simulation.clock });
}

function untilHealthy({ simulation: { clock }, remote }: World): Promise<void> {
  const client = new MembersClient(addresses, remote.client);
  return until("all members are heard", async () => (await client.list()).members.every((one) => one.isHeard), {
    clock,
  });
}

/** Each condition begins just before the calls, and resolves when its fault has ended. */
const conditions = {
  steady: () => Promise.resolve(),
  failover: (world) => killForAWhile(world, ["n1"]),
  "no majority": loseMajority,
  async "restart without majority"(world) {
    await Promise.all([loseMajority(world), world.remote.restart(world.tunnel.end)]);
  },
  async "disk replaced"({ simulation, remote, tunnel }) {
    remote.kill(tunnel.end);
    simulation.process(remote.machine(tunnel.end)).disk.restore(dataDir, new Map());
    await remote.restart(tunnel.end);
    await simulation.sleep(faultMs);
  },
  // The tunnel's node is removed beforehand, and keeps running.
  "node removed": ({ simulation }) => Promise.resolve(void simulation.network.resetConnections("laptop")),
  async "tunnel down"({ simulation, tunnel }) {
    tunnel.isDown = true;
    simulation.network.resetConnections("laptop");
    await simulation.sleep(faultMs);
    tunnel.isDown = false;
  },
  async "tunnel silent"({ simulation, remote, tunnel }) {
    cut(simulation, "laptop", [remote.machine(tunnel.end)], "hold");
    await simulation.sleep(faultMs);
    simulation.network.heal();
  },
  async "tunnel slow"({ simulation, tunnel }) {
    tunnel.dialMs = 700;
    simulation.network.resetConnections("laptop");
    await simulation.sleep(faultMs);
    tunnel.dialMs = 0;
  },
  // The cluster is down, and the local leader has one of its given addresses.
  async "address reused"(world) {
    world.tunnel.isSecondReused = true;
    await killForAWhile(world, Object.keys(peers));
  },
} satisfies Record<string, (world: World) => Promise<void>>;

export interface Cell {
  readonly name: string;
  readonly system: System;
  readonly batch: readonly Call[];
  readonly other: Other;
  readonly via: keyof typeof tunnelEnds;
  readonly condition: keyof typeof conditions;
  /** Whether the clients have made a call before the condition begins. */
  readonly age: "new" | "used";
}

function* cellsOf(title: string, system: System, batch: readonly Call[]): Generator<Cell> {
  const calls = batch.length === 1 ? batch[0]!.name : "calls";
  // A call that needs clusters of its own costs as much as a whole batch.
  const tried = batch.length === 1 ? ["steady", "failover", "tunnel down", "address reused"] : Object.keys(conditions);
  for (const other of system.others) {
    for (const via of ["leader", "follower"] as const) {
      for (const condition of tried as Cell["condition"][]) {
        for (const age of ["new", "used"] as const) {
          const name = [title, calls, other, via, condition, age].join(", ");
          yield { name, system, batch, other, via, condition, age };
        }
      }
    }
  }
}

/**
 * Whether a client first meets a same-name copy while no given address answers as its cluster. It cannot tell that
 * from a recovery; see `docs/backups.md`.
 */
function looksLikeRecovery({ batch, other, via, condition, age }: Cell): boolean {
  if (other !== "same-name copy" || age === "new") return false;
  if (condition === "failover") return via === "leader";
  // A follower refers clients to the leader's address. But a ShardClerk only reads, which the follower serves itself.
  const hasMetCopy = via === "follower" && batch !== shardCalls;
  return !hasMetCopy && ["disk replaced", "tunnel down", "tunnel silent"].includes(condition);
}

/**
 * Whether a client is right to use the local cluster at a given address: it is a successor, or the client has never
 * seen another.
 */
function isGivenLocalCluster({ other, condition, age }: Cell): boolean {
  return condition === "address reused" && (other !== "unrelated" || age === "new");
}

export const cells: readonly Cell[] = Object.entries(systems)
  .flatMap(([title, system]) => system.batches.flatMap((batch) => [...cellsOf(title, system, batch)]))
  .filter((cell) => !looksLikeRecovery(cell) && !isGivenLocalCluster(cell));

function laptopNetwork(network: Network, { simulation, remote, tunnel }: World, local: Site, system: System): Network {
  return {
    listen: (...all) => network.listen(...all),
    async connect(address, options) {
      if (address === secondAddress) {
        return await network.connect(tunnel.isSecondReused ? local.route(peers.n1!) : remote.route(peers.n3!), options);
      }
      const site = system.reachable.includes(address) ? remote : local;
      if (address !== tunnelAddress || tunnel.isDown) return await network.connect(site.route(address), options);
      if (tunnel.dialMs > 0) await simulation.sleep(tunnel.dialMs);
      return await network.connect(remote.route(peers[tunnel.end]!), options);
    },
  };
}

/** Nodes that have just joined still write by themselves, as `replicate()` does when it retries its initialization. */
async function progressAtRest(site: Site, simulation: Simulation): Promise<string> {
  for (;;) {
    const { progress } = site;
    await simulation.sleep(1_000);
    if (site.progress === progress) return progress;
  }
}

/** Runs a cell, and returns what went wrong. */
export async function runCell(cell: Cell, seed: number): Promise<string[]> {
  const { system, batch, condition } = cell;
  // The guard would reject the real random numbers of a token's secret.
  using simulation = new Simulation({ seed: `${cell.name} ${seed}`, guard: false });
  const problems: string[] = [];
  const mayFail = system.lacksRoutes || condition === "node removed";
  const report = (name: string) => (error: unknown): void => {
    if (error instanceof AssertionError) problems.push(`${name} is wrong: ${error.message}`);
    else if (!mayFail) problems.push(`${name} fails: ${error}`);
  };
  await simulation.run(async () => {
    const remote = new Site(simulation, "remote", 10_000);
    const local = new Site(simulation, "local", 20_000);
    await system.start(remote, local, cell.other);
    const before = await progressAtRest(local, simulation);

    const world = {
      simulation,
      remote,
      tunnel: { end: tunnelEnds[cell.via], isDown: false, dialMs: 0, isSecondReused: false },
    };
    const laptop = simulation.process("laptop").start();
    const options = { ...laptop, network: laptopNetwork(laptop.network, world, local, system), timeoutMs: 2 * faultMs };
    const isReused = condition === "address reused";
    const given = isReused ? [tunnelAddress, secondAddress] : [tunnelAddress];
    // Each backup has a new client.
    const tried = batch.filter(({ name }) => !isReused || name !== "backup save");
    const calls = await Promise.all(tried.map(async ({ name, open }) => ({
      name,
      ...await open([given, options], [addresses, remote.client], remote),
    })));
    if (cell.age === "used") await Promise.all(calls.map(({ name, warmUp }) => warmUp().catch(report(name))));

    if (condition === "node removed") await removeTunnelEnd(world);
    const faultEnded = conditions[condition](world);
    await Promise.all(calls.map(({ name, run }) =>
      run().catch(async (error) => {
        if (error instanceof AssertionError || condition === "steady") throw error;
        // A call may fail during the fault, but the same client must work after it.
        await faultEnded;
        await untilHealthy(world);
        await run();
      }).catch(report(name))
    ));
    if (local.progress !== before) problems.push(`the local cluster went from ${before} to ${local.progress}`);
  }, { timeoutMs: 300_000 });
  return problems;
}
