/**
 * The nodes of the scenario "replicate", and the faults that are injected into them.
 *
 * @module
 */
import { replicate } from "../../../raft/replicate/replicate.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { Violation } from "../checks/violation.ts";
import type { Plan } from "./plan.ts";
import { type App, type Commands, commandsOf, initialState, type State } from "./program.ts";

/** Events that no injected fault can explain. Each event maps to the check that it violates. */
const forbiddenEvents: Readonly<Record<string, string>> = {
  stateDiffers: "divergence",
  callRanTwice: "acknowledged-writes",
  requestFailed: "connect",
};

/** One incarnation of a node. */
export interface RunningNode {
  readonly id: string;
  readonly app: App;
  /** Resolves when the process is killed. From then on, pending calls to the node never settle. */
  readonly killed: Promise<void>;
}

/** The cluster. */
export class Nodes {
  /** The addresses by name. */
  readonly peers: Readonly<Record<string, string>>;
  /** Called after each start. */
  onStart: (node: RunningNode) => void = () => {};
  readonly #simulation: Simulation;
  readonly #plan: Plan;
  readonly #counters: Counters;
  readonly #random: SeededRandom;
  readonly #running = new Map<string, RunningNode & { readonly onKill: () => void }>();
  /** The program's code changes with each start of a node, as if a developer had edited it. */
  #edition = 0;

  constructor(simulation: Simulation, plan: Plan, counters: Counters) {
    this.#simulation = simulation;
    this.#plan = plan;
    this.#counters = counters;
    this.#random = simulation.random.stream("faults");
    this.peers = Object.fromEntries(
      Array.from({ length: plan.nodes }, (_, at) => [`n${at + 1}`, `10.0.0.${at + 1}:7001`]),
    );
  }

  get ids(): readonly string[] {
    return Object.keys(this.peers);
  }

  get running(): readonly RunningNode[] {
    return [...this.#running.values()];
  }

  /** The name of a node that believes that it leads. */
  get leader(): string | undefined {
    return this.running.find(({ app }) => app.status().role === "leader")?.id;
  }

  /** Starts a node from its disk. */
  async start(id: string): Promise<void> {
    const { peers } = this;
    const plan = this.#plan;
    const fail = (check: string, message: string): void =>
      this.#simulation.scheduler.fail(new Violation(check, `${id}: ${message}`));
    if (++this.#edition > plan.nodes) this.#counters.add("program edited");
    const app = await replicate<State, Commands>({
      id,
      listen: peers[id] ?? "",
      peers,
      dataDir: "data",
      insecure: true,
      maxRaftState: plan.maxRaftState,
      limits: plan.refusesEntries
        ? { maxUncommittedBytes: 4 * plan.maxTextLength, maxAppendBytes: plan.maxTextLength }
        : {},
      platform: this.#simulation.process(id).start(),
      state: () => initialState(plan),
      commands: commandsOf(plan, this.#edition, id),
      onStopped: (error) => error !== null && fail("node-failure", `stopped: ${error.message}`),
      onEvent({ event, message }) {
        const check = forbiddenEvents[event];
        if (check !== undefined) fail(check, `${event}: ${message}`);
      },
    }).catch((error) => {
      throw new Violation("node-start", `${id} does not start: ${error}`, { cause: error });
    });
    const { promise, resolve } = Promise.withResolvers<void>();
    const node = { id, app, killed: promise, onKill: resolve };
    this.#running.set(id, node);
    this.onStart(node);
  }

  /** Kills a node's process, or cuts its power. */
  kill(id: string, kind: "power" | "process"): void {
    this.#simulation.process(id).kill({ kind });
    this.#running.get(id)?.onKill();
    this.#running.delete(id);
  }

  /** Turns occasional fsync stalls on or off. */
  setStalls(stalls: boolean): void {
    for (const id of this.ids) {
      const { disk } = this.#simulation.process(id);
      disk.profile = {
        ...disk.profile,
        sync: { minMs: 1, maxMs: 4, stallProbability: stalls ? 0.04 : 0, stallMs: 900 },
      };
    }
  }

  /** Makes every sync slow, until the next {@link setStalls}. */
  slowDown(): void {
    for (const id of this.ids) {
      const { disk } = this.#simulation.process(id);
      disk.profile = { ...disk.profile, sync: { minMs: 10, maxMs: 60, stallProbability: 0.05, stallMs: 600 } };
    }
  }

  /** Injects one fault, usually on the leader, and then heals it. */
  async fault(clients: readonly string[]): Promise<void> {
    const [simulation, random] = [this.#simulation, this.#random];
    const { network } = simulation;
    const id = (random.chance(0.8) ? this.leader : undefined) ?? random.pick(this.ids);
    const kind = random.pick(["partition", "disconnect", "resets", "resets", "power", "process"] as const);
    if (kind === "resets") {
      // Clients send their unanswered calls again, to the same leader.
      for (let count = 0; count < 20; count++) {
        network.resetConnections(random.pick(clients));
        await simulation.sleep(random.between(0, 50));
      }
    } else if (kind === "power" || kind === "process") {
      this.kill(id, kind);
      await simulation.sleep(random.between(0, 400));
      await this.start(id);
    } else {
      if (kind === "disconnect") network.disconnect(id);
      else network.partition([[id], this.ids.filter((other) => other !== id)]);
      await simulation.sleep(random.between(0, 900));
      network.heal();
    }
  }
}
