/**
 * The store of the crossings scenario, which hides from the clients and the faults whether it is sharded. The nodes n1
 * to n3 are either the whole cluster, or group 1 beside a controller and a second group of one node each. The
 * non-voters r1 to r4 join n1 to n3.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { KvServer } from "../../../kv/kv_server.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import { controllerClusterName, shardOf } from "../../../kv/shards/config.ts";
import { ShardServer } from "../../../kv/shards/server/server.ts";
import type { Configuration } from "../../../raft/core/types.ts";
import { MembersClient, type NodeOptions } from "../../../raft/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { SimulatedCluster } from "../../support/simulated_cluster.ts";
import { Counters } from "../reports/counters.ts";
import { settlesWithin } from "../checks/healing_context.ts";
import { addShardToken, addToken } from "../operations/administration.ts";
import type { Connection } from "../operations/client.ts";
import { Violation } from "../checks/violation.ts";
import type { CrossingsPlan } from "./plan.ts";
import { nodeKey } from "../../support/node_key.ts";

export type AnyClerk = Clerk | ShardClerk;

export const controllerNode = "c1";
export const preferredNode = "n1";
const secondGroupNode = "m1";

/** Shard 0 always belongs to group 1. The others move. */
export const shardCount = 3;

/** The smallest quota that a server accepts. */
export const quotaBytes = 1024 * 1024;

/**
 * The time limit of every wait, in milliseconds. It can be generous, because a fault lasts until the check that it
 * could break has passed.
 */
const limitMs = 30_000;

export class Store {
  readonly simulation: Simulation;
  readonly plan: CrossingsPlan;
  readonly counters = new Counters();
  /** Runs all servers. Its `ids` are the nodes that suffer the faults. */
  readonly cluster: SimulatedCluster<KvServer | ShardServer, unknown, null, unknown>;
  readonly nonVoters: readonly string[];
  #adminToken: string | undefined;
  #appToken: string | undefined;

  constructor(simulation: Simulation, plan: CrossingsPlan) {
    this.simulation = simulation;
    this.plan = plan;
    this.nonVoters = Array.from({ length: plan.nonVoters }, (_, at) => `r${at + 1}`);
    const kind = { start: (options: NodeOptions) => this.#startServer(options), connect: () => null };
    this.cluster = new SimulatedCluster(simulation, kind, { size: plan.nodes });
  }

  /** The leader among the nodes that suffer the faults. */
  get leader(): string | undefined {
    const { ids, servers } = this.cluster;
    return ids.find((id) => servers.get(id)?.status().role === "leader");
  }

  /** The nodes that suffer the faults, and their non-voters. */
  get nodes(): string[] {
    return [...this.cluster.ids, ...this.nonVoters];
  }

  /** Returns the latest Raft configuration of a running server. */
  configurationOf(name: string): Configuration {
    const server = this.cluster.server(name);
    return (server instanceof KvServer ? server.service : server).node.status().configuration;
  }

  /** Starts the servers, assigns the shards, and creates the tokens. */
  async create(): Promise<void> {
    const { cluster, plan } = this;
    await cluster.startAll();
    if (plan.isSharded) {
      await cluster.start(controllerNode);
      await cluster.start(secondGroupNode);
      await using controller = this.#controller();
      await controller.join({ 1: cluster.addresses, 2: [cluster.address(secondGroupNode)] });
      await this.move(0, 1);
    }
    if (!plan.hasTokens) return;
    this.#adminToken = await this.#addToken("admin", null);
    this.#appToken = await this.#addToken("app", "app/");
  }

  /** Returns a new client of the application, which runs on `machine`. */
  clerk(machine: string): AnyClerk {
    const options = this.#connection(machine, this.#appToken);
    return this.plan.isSharded ? new ShardClerk(this.#controllers, options) : new Clerk(this.#addresses, options);
  }

  /** Returns an operator's client for the nodes that suffer the faults. */
  members(timeoutMs = 2 * limitMs): MembersClient {
    const { network, clock } = this.cluster.platform("operator");
    return new MembersClient(this.#addresses, { network, clock, timeoutMs, token: this.#adminToken });
  }

  /** Moves a shard, even to a full group, and waits until it has arrived. */
  async move(shard: number, group: number): Promise<void> {
    await using controller = this.#controller();
    this.note(`moves shard ${shard} to group ${group}`);
    await controller.move(shard, group, { force: true });
    await controller.settled();
  }

  /** Awaits a step, and reports a violation of liveness if it takes too long. */
  async within<Result>(what: string, step: Promise<Result>): Promise<Result> {
    if (await settlesWithin(this.simulation, step, limitMs)) return await step;
    throw new Violation("liveness", `${what} did not complete within ${limitMs} ms; the leader is ${this.leader}`);
  }

  /** Polls until `findProblem` returns null. A problem that lasts too long is a violation of `check`. */
  async eventually(check: string, findProblem: () => string | null | Promise<string | null>): Promise<void> {
    const deadlineMs = this.simulation.nowMs + limitMs;
    for (;;) {
      const problem = await findProblem();
      if (problem === null) return;
      if (this.simulation.nowMs > deadlineMs) throw new Violation(check, `after ${limitMs} ms, ${problem}`);
      await this.simulation.sleep(230);
    }
  }

  /** Runs a task whose failure ends the run. */
  spawn(task: Promise<unknown>): Promise<unknown> {
    return task.catch((error) => this.simulation.scheduler.fail(error));
  }

  /** Adds a line to the trace. */
  note(text: string): void {
    this.simulation.trace.line(this.simulation.nowMs, `crossings: ${text}`);
  }

  get #addresses(): string[] {
    return this.nodes.map((name) => this.cluster.address(name));
  }

  get #controllers(): string[] {
    return [this.cluster.address(controllerNode)];
  }

  #connection(machine: string, token: string | undefined): Connection {
    const { network, clock, random } = this.cluster.platform(machine);
    return { network, clock, random, token, timeoutMs: Infinity };
  }

  #controller(): ShardController {
    return new ShardController(this.#controllers, { ...this.#connection("operator", this.#adminToken), shardCount });
  }

  async #addToken(name: string, prefix: string | null): Promise<string> {
    const rights = { name, read: true, write: true, admin: prefix === null, prefix };
    if (!this.plan.isSharded) {
      return await addToken(this.cluster.addresses, this.#connection("operator", this.#adminToken), rights);
    }
    await using controller = this.#controller();
    return await addShardToken(controller, rights);
  }

  #startServer(given: NodeOptions): Promise<KvServer | ShardServer> {
    const { id, listen } = given;
    const fail = (cause: unknown): void =>
      this.simulation.scheduler.fail(new Violation("node-failure", `${id}: ${cause}`, { cause }));
    const onEvent: NodeOptions["onEvent"] = ({ event, message }) => {
      this.note(`${id} ${event}: ${message}`);
      if (String(event) === "requestFailed") fail(message);
    };
    const common = {
      ...given,
      quotaBytes,
      maxRaftState: 4_000,
      onEvent,
      onStopped: fail,
      ...this.plan.hasTokens && { nodeKey },
    };
    const alone = { ...common, peers: { [id]: listen } };
    const controllers = this.#controllers;
    if (id === controllerNode) return KvServer.start({ ...alone, clusterName: controllerClusterName });
    if (id === secondGroupNode) return ShardServer.start({ ...alone, group: 2, controllers });
    const options = { ...common, ...this.plan.hasPreferredLeader && { preferredLeaders: [preferredNode] } };
    return this.plan.isSharded ? ShardServer.start({ ...options, group: 1, controllers }) : KvServer.start(options);
  }
}

/** Returns a key that starts with `prefix`, and belongs to `shard` if the store is sharded. */
export function keyIn(shard: number, prefix: string): string {
  for (let suffix = 0;; suffix++) {
    const key = `${prefix}${suffix}`;
    if (shardOf(key, shardCount) === shard) return key;
  }
}

/** Returns one key with this prefix in each shard. */
export function keysInAllShards(prefix: string): string[] {
  return Array.from({ length: shardCount }, (_, shard) => keyIn(shard, prefix));
}
