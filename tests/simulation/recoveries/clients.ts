/**
 * Clients of the disaster recovery scenario: Clerks that have the addresses of all nodes and keep running while the
 * operator works. Each client records which cluster serves it.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { InternalClerkOptions } from "../../../kv/client/options.ts";
import type { Platform } from "../../../raft/server/platform.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { Connect } from "../../../raft/rsm/service/client/contracts/options.ts";
import { membersRequest, statusRequest } from "../../../raft/server/status.ts";
import { type SeededRandom, type Simulation } from "../../../raft/testing/mod.ts";
import type { BodyReader } from "../../../raft/wire/rpc.ts";
import { RpcClient, type RpcOutcome } from "../../../raft/wire/rpc_client.ts";
import { Violation } from "../checks/violation.ts";
import { discardedResultError } from "../world/workload.ts";
import type { Clusters } from "./clusters.ts";

/** Timeout of a call, in milliseconds. */
const timeoutMs = 4_000;

/**
 * Each append adds a unique token to a key's value. This character ends every token, so that no token is a substring of
 * another.
 */
const terminator = ";";

const keys = ["a", "b", "c"];

/** An append. */
interface Write {
  readonly token: string;
  readonly key: string;
  outcome: "open" | "done" | "unknown" | "notDone";
  /** The cluster that acknowledged the write. */
  clusterId: string;
  /** The number of writes that had completed once this write completed; Infinity while the write is in flight. */
  endedAt: number;
}

/** Dependencies of {@link Clients}. */
export interface ClientsOptions {
  readonly simulation: Simulation;
  /** Checks that the right cluster serves each client. */
  readonly clusters: Clusters;
  /** Returns the addresses that clients are configured with. */
  readonly addresses: () => readonly string[];
  /** Returns a node's current cluster id, given its member id. Returns "" if the cluster id is unknown. */
  readonly clusterOf: (nodeId: string) => string;
}

export class Clients {
  /** The number of calls that were answered. */
  answered = 0;
  readonly #options: ClientsOptions;
  readonly #random: SeededRandom;
  readonly #writes: Write[] = [];
  #ended = 0;
  #started = 0;
  #isStopped = false;
  readonly #running: Promise<void>[] = [];

  constructor(options: ClientsOptions) {
    this.#options = options;
    this.#random = options.simulation.random.stream("clients");
  }

  /**
   * The number of completed writes. It serves as a logical timestamp, for example as the `keeps` argument of
   * {@link Clusters.add}.
   */
  get ended(): number {
    return this.#ended;
  }

  /** Stops making calls. Resolves when the calls in flight have completed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  /** Starts a client with its own session that makes `calls` calls, pausing `thinkMs` on average between them. */
  start(calls: number, thinkMs: number): void {
    const running = this.#run(calls, thinkMs);
    running.catch((error) => this.#options.simulation.scheduler.fail(error));
    this.#running.push(running);
  }

  async #run(calls: number, thinkMs: number): Promise<void> {
    const name = `client ${++this.#started}`;
    const random = this.#random.stream(name);
    const platform = this.#options.simulation.process(name).start();
    const served = { clusterId: "" };
    await using clerk = this.#clerk(name, platform, served);
    for (let call = 0; call < calls && !this.#isStopped; call++) {
      try {
        if (random.chance(0.2)) await clerk.get(random.pick(keys));
        else await this.#append(clerk, random.pick(keys), served);
        this.answered++;
      } catch (error) {
        if (!(error instanceof ClerkError)) throw error;
      }
      await sleep(platform.clock, random.between(0, 2 * thinkMs));
    }
  }

  /**
   * Reads all keys. Throws a {@link Violation} if a write was applied twice, or if the cluster lacks a write that it
   * must contain according to {@link Clusters.mustHave}.
   */
  async check(clusterId: string): Promise<void> {
    const platform = this.#options.simulation.process("auditor").start();
    await using clerk = this.#clerk("auditor", platform, { clusterId: "" });
    for (const key of keys) {
      const problem = this.#problemOf(key, await clerk.get(key, { timeoutMs: 20_000 }), clusterId);
      if (problem !== null) throw new Violation("acknowledged-writes", problem);
    }
    this.#options.simulation.process("auditor").kill();
  }

  async #append(clerk: Clerk, key: string, served: { readonly clusterId: string }): Promise<void> {
    const write: Write = { token: `<${this.#writes.length}`, key, outcome: "open", clusterId: "", endedAt: Infinity };
    this.#writes.push(write);
    try {
      await clerk.append(key, write.token + terminator);
      write.outcome = "done";
      write.clusterId = served.clusterId;
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      write.outcome = error.code === "unknown" ? "unknown" : "notDone";
      if (discardedResultError.test(error.message)) {
        throw new Violation("exactly-once", `${write.token} to ${key}: ${error.message}`);
      }
      throw error;
    } finally {
      write.endedAt = ++this.#ended;
    }
  }

  #problemOf(key: string, value: string, clusterId: string): string | null {
    const tokens = value.split(terminator).slice(0, -1);
    const twice = tokens.find((token, at) => tokens.indexOf(token) !== at);
    if (twice !== undefined) return `${key} holds ${twice} twice`;
    for (const write of this.#writes) {
      const has = tokens.includes(write.token);
      if (write.key !== key) {
        if (has) return `${key} holds ${write.token}, which was written to ${write.key}`;
      } else if (has && write.outcome === "notDone") {
        return `${key} holds ${write.token}, which was reported as not done`;
      } else if (!has && write.outcome === "done") {
        if (!this.#options.clusters.mustHave(clusterId, write.clusterId, write.endedAt)) continue;
        return `${key} lacks ${write.token}, which cluster ${write.clusterId} acknowledged and cluster ${clusterId} must contain`;
      }
    }
    return null;
  }

  #clerk(name: string, { network, clock, random }: Platform, served: { clusterId: string }): Clerk {
    const { simulation, clusters, clusterOf, addresses } = this.#options;
    const onDone = ({ nodeId, clusterId }: RpcClient["server"]): void => {
      // The id is empty if the connection was opened before the node joined a cluster.
      const id = clusterId || clusterOf(nodeId);
      try {
        clusters.served(name, id, served.clusterId);
      } catch (error) {
        simulation.scheduler.fail(error);
      }
      served.clusterId = id;
    };
    const connect: Connect = async (address, options) => {
      const client = await RpcClient.connect(network, address, { clock, ...options });
      return watched(client, () => onDone(client.server));
    };
    const settings: InternalClerkOptions = { network, clock, random, connect, timeoutMs };
    return new Clerk(addresses(), settings);
  }
}

/** Patches a connection to call `onDone` for each successful reply, except to requests for the status or the members. */
function watched(client: RpcClient, onDone: () => void): RpcClient {
  const call = client.call.bind(client) as (
    body: Parameters<RpcClient["call"]>[0],
    callback: (outcome: RpcOutcome) => void,
    readBody?: BodyReader<unknown>,
  ) => () => void;
  const recording: typeof call = (body, callback, ...rest) =>
    call(body, (outcome) => {
      const isDone = outcome.kind === "reply" && (outcome.body as { readonly kind?: string } | null)?.kind === "done";
      if (isDone && body !== statusRequest && body !== membersRequest) onDone();
      callback(outcome);
    }, ...rest);
  return Object.assign(client, { call: recording });
}
