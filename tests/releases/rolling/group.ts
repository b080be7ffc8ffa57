/**
 * Three simulated nodes, each of which can run any release.
 *
 * @module
 */
import * as current from "../../../mod.ts";
import type { NodeOptions, Platform, ServiceStatus } from "../../../raft/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { until } from "../../support/until.ts";

/** The exports of a release's `mod.ts`. */
export type Release = typeof current;

/** How a node ends before it changes its release. */
export type Ending = "stop" | "powerLoss";

type Status = Omit<ServiceStatus, "figures">;

interface Server extends AsyncDisposable {
  status(): Status;
}

type Start = (
  release: Release,
  options: NodeOptions & { readonly platform: Platform; readonly maxRaftState: number; readonly onEvent: () => void },
) => Promise<Server>;

export class Group {
  readonly #simulation: Simulation;
  readonly #peers: Readonly<Record<string, string>>;
  readonly #clusterName: string;
  readonly #start: Start;
  readonly #servers = new Map<string, Server>();

  /** `number` keeps the names and addresses of groups apart. */
  constructor(simulation: Simulation, number: number, clusterName: string, start: Start) {
    this.#simulation = simulation;
    this.#peers = Object.fromEntries([1, 2, 3].map((at) => [`g${number}n${at}`, `127.0.0.1:70${number}${at}`]));
    this.#clusterName = clusterName;
    this.#start = start;
  }

  get names(): string[] {
    return Object.keys(this.#peers);
  }

  get addresses(): string[] {
    return Object.values(this.#peers);
  }

  statuses(): Status[] {
    return [...this.#servers.values()].map((server) => server.status());
  }

  async startAll(release: Release): Promise<void> {
    await Promise.all(this.names.map((name) => this.#startNode(name, release)));
  }

  /** Restarts a node on its data, and waits until all nodes are ready, as docs/upgrades.md says. */
  async restart(name: string, release: Release, ending: Ending): Promise<void> {
    if (ending === "stop") await this.#servers.get(name)?.[Symbol.asyncDispose]();
    this.#simulation.process(name).kill({ kind: ending === "stop" ? "process" : "power" });
    await this.#startNode(name, release);
    await this.#until("all nodes to be ready", () => this.statuses().every(({ notReady }) => notReady === ""));
  }

  async finishUpgrade(): Promise<void> {
    const { network, clock } = this.#simulation.process(`operator of ${this.names[0]}`).start();
    await new current.MembersClient(this.addresses, { network, clock, clusterName: this.#clusterName }).finishUpgrade();
  }

  /** Waits until all nodes have compared their digests at a later entry. The group must be under load. */
  untilAgreed(): Promise<void> {
    const index = Math.max(...this.statuses().map(({ commitIndex }) => commitIndex));
    return this.#until("all nodes to agree", () => this.statuses().every(({ agreedIndex }) => agreedIndex > index));
  }

  async #startNode(id: string, release: Release): Promise<void> {
    const node = { id, listen: this.#peers[id] ?? "", peers: this.#peers, dataDir: "data" };
    const platform = this.#simulation.process(id).start();
    // Frequent snapshots make each release read those of the other.
    this.#servers.set(id, await this.#start(release, { ...node, platform, maxRaftState: 10_000, onEvent() {} }));
  }

  #until(what: string, condition: () => boolean): Promise<void> {
    const details = (): string => this.statuses().map(({ id, notReady }) => `${id}: ${notReady}`).join("; ");
    return until(what, condition, { clock: this.#simulation.clock, details });
  }
}
