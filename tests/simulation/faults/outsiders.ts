/**
 * *Outsiders* are nodes that an operator started by mistake or for another purpose. They must never join the cluster
 * under test, and its nodes must never join a cluster of outsiders. One outsider, the *neighbour*, forms a single-node
 * cluster of its own.
 *
 * @module
 */
import { KvServer } from "../../../kv/kv_server.ts";
import { idMark, type NodeId } from "../../../raft/core/types.ts";
import type { Random } from "../../../raft/common/ports/clock.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import type { DirectoryImage, Simulation } from "../../../raft/testing/mod.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import { Violation } from "../checks/violation.ts";

/** How a node finds its peers: `--peers` or `--join`. */
export type NodeFlags =
  | { readonly peers: Readonly<Record<string, string>> }
  | { readonly join: readonly string[] };

/** The first port used for outsiders. */
const firstPort = 8001;

const dataDir = "data";

/**
 * The string that follows the node name in an outsider's member id. For other nodes that part of the id is random, and
 * starts with this string with a probability of only 36^-6.
 */
const outsiderPrefix = "zzzzzz";

/** Whether a member id is that of an outsider. */
export function isOutsider(id: NodeId): boolean {
  return id.includes(`${idMark}${outsiderPrefix}`);
}

/** A running outsider. */
interface Outsider {
  readonly process: string;
  readonly address: string;
  server: KvServer | null;
}

export class Outsiders {
  readonly #simulation: Simulation;
  readonly #plan: SwarmPlan;
  readonly #onViolation: (violation: Violation) => void;
  readonly #strays: Outsider[] = [];
  /** The neighbour. It has the same name as a node of the cluster under test. */
  #neighbour: Outsider | null = null;
  #count = 0;

  constructor(simulation: Simulation, plan: SwarmPlan, onViolation: (violation: Violation) => void) {
    this.#simulation = simulation;
    this.#plan = plan;
    this.#onViolation = onViolation;
  }

  /** An address that no node has had. */
  newAddress(): string {
    return `127.0.0.1:${firstPort + this.#count++}`;
  }

  /**
   * Starts a node that does not belong to the cluster. `flagsAt` returns the node's flags, given its address. The
   * node's directory is either empty or a copy of another node's directory. With a copy, the node must refuse to start.
   */
  start(name: string, flagsAt: (address: string) => NodeFlags, copy: DirectoryImage | null = null): string {
    const outsider = this.#start(name, flagsAt, copy);
    this.#strays.push(outsider);
    return outsider.address;
  }

  /** Returns the neighbour's address. The first call starts the neighbour under the given name. */
  neighbour(name: string): string {
    this.#neighbour ??= this.#start(name, (address) => ({ peers: { [name]: address } }), null);
    return this.#neighbour.address;
  }

  /**
   * Stops all outsiders except the neighbour. Throws a {@link Violation} if one of the stopped outsiders has joined a
   * cluster.
   */
  stopAll(): void {
    for (const { process, server, address } of this.#strays.splice(0)) {
      const clusterId = server?.status().clusterId ?? "";
      this.#simulation.process(process).kill();
      if (clusterId === "") continue;
      throw new Violation("members", `${server?.service.node.id} at ${address} was taken into cluster ${clusterId}`);
    }
  }

  /** Throws a {@link Violation} unless the neighbour is still the leader and the only member of its cluster. */
  checkNeighbour(): void {
    const status = this.#neighbour?.server?.service.node.status();
    if (this.#neighbour === null || status === undefined) return;
    const { role, configuration: { voters, learners, outgoing }, id } = status;
    const members = [...voters, ...learners, ...outgoing];
    if (role === "leader" && members.length === 1 && members[0] === id) return;
    throw new Violation("members", `the other cluster's ${id} is ${role}, and its members are ${members.join(", ")}`);
  }

  #start(name: string, flagsAt: (address: string) => NodeFlags, copy: DirectoryImage | null): Outsider {
    const address = this.newAddress();
    const process = `${name} at ${address}`;
    const { random, ...machine } = this.#simulation.process(process).start();
    if (copy !== null) this.#simulation.process(process).disk.restore(dataDir, copy, true);
    const outsider: Outsider = { process, address, server: null };
    const { timing, maxRaftState } = this.#plan;
    const isAlive = (): boolean => this.#simulation.process(process).isAlive;
    const failed = (error: unknown): void => {
      if (!isAlive()) return;
      if (copy !== null && error instanceof StorageError && error.code === "copied") return;
      this.#onViolation(new Violation("node-failure", `${process}: ${error}`, { cause: error }));
    };
    KvServer.start({
      id: name,
      listen: address,
      dataDir,
      timing,
      maxRaftState,
      ...flagsAt(address),
      platform: { ...machine, random: markedRandom(random) },
      onStopped: (reason) => {
        if (reason !== null) failed(reason);
      },
    }).then((server) => {
      if (isAlive()) outsider.server = server;
    }, failed);
    return outsider;
  }
}

/**
 * Wraps `random` so that its first number is a constant. That number determines the first six random characters of the
 * member id, which thus become {@link outsiderPrefix}.
 */
function markedRandom(random: Random): Random {
  let isFirst = true;
  return {
    next: () => {
      if (!isFirst) return random.next();
      isFirst = false;
      return 1 - 2 ** -53;
    },
  };
}
