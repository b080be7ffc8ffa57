/**
 * Nodes beside the cluster that an operator has started by mistake, or for another purpose: none of them may ever get into it,
 * nor the cluster into theirs.
 *
 * @module
 */
import { KvServer } from "../../kv/kv_server.ts";
import { idMark, type NodeId } from "../../raft/core/types.ts";
import type { Random } from "../../raft/ports/clock.ts";
import { StorageError } from "../../raft/ports/file_system.ts";
import type { DirectoryImage, Simulation } from "../../raft/testing/mod.ts";
import type { SwarmPlan } from "./swarm_plan.ts";
import { Violation } from "./violation.ts";

/** What an operator tells a node of the others: `--peers` or `--join`. */
export type NodeFlags =
  | { readonly peers: Readonly<Record<string, string>> }
  | { readonly join: readonly string[] };

/** Ports of outsiders begin here. */
const firstPort = 8001;

const dataDir = "data";

/** Their member ids begin with this, behind the name: 36^-6 is the chance that another node's do. */
const outsideText = "zzzzzz";

/** Whether a member id is that of an outsider. */
export function isOutsider(id: NodeId): boolean {
  return id.includes(`${idMark}${outsideText}`);
}

/** One that runs. */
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
  /** A cluster of one, whose node has the name of one of ours. */
  #neighbour: Outsider | null = null;
  #count = 0;

  /** None runs. */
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
   * Starts a node that has no business here. `flagsAt` returns its flags, given its own address. Its directory is empty, or a
   * copy of another one, with which it must not start.
   */
  start(name: string, flagsAt: (address: string) => NodeFlags, copy: DirectoryImage | null = null): string {
    const outsider = this.#start(name, flagsAt, copy);
    this.#strays.push(outsider);
    return outsider.address;
  }

  /** Where the node of another cluster runs that has this name, or the name of another node of ours. */
  neighbour(name: string): string {
    this.#neighbour ??= this.#start(name, (address) => ({ peers: { [name]: address } }), null);
    return this.#neighbour.address;
  }

  /** The operator has noticed: stops all but the other cluster. Throws a {@link Violation} if one has got into a cluster. */
  stopAll(): void {
    for (const { process, server, address } of this.#strays.splice(0)) {
      const clusterId = server?.status().clusterId ?? "";
      this.#simulation.process(process).kill();
      if (clusterId === "") continue;
      throw new Violation("members", `${server?.service.node.id} at ${address} was taken into cluster ${clusterId}`);
    }
  }

  /** Throws a {@link Violation} unless the other cluster is what it was. */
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
      ...{ id: name, listen: address, dataDir, timing, maxRaftState },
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

/** The first number makes the first half of the member id, which is drawn before anything else. */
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
