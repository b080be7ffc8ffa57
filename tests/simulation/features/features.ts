/**
 * Workloads for individual features of the store. In some runs, they run alongside the main workload of puts and
 * appends. Each workload has its own clients, which are killed and paused like nodes.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { Platform } from "../../../raft/server/platform.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import type { FeatureClient, FeatureContext, FeatureWorkload } from "./feature_context.ts";
import { LeasesWorkload } from "./leases.ts";
import { LocksWorkload } from "./locks.ts";
import { StoreCallsWorkload } from "./store_calls.ts";
import { VersionsWorkload } from "./versions.ts";
import { WatchesWorkload } from "./watches.ts";
import type { Monitor } from "../checks/monitor.ts";
import type { FeatureName, SwarmPlan } from "../plans/swarm_plan.ts";
import { Violation } from "../checks/violation.ts";

/** Number of clients per feature. */
const clientsOfEach = 3;

/** Timeout of a call, in milliseconds. */
const callTimeoutMs = 8_000;

/** Timeout of the final reads, in milliseconds. */
const auditTimeoutMs = 60_000;

/** Mean interval between two client faults (a kill or a pause), across all clients, in milliseconds. */
const faultEveryMs = 5_000;

/** The dependencies of {@link Features}. */
export interface FeaturesContext {
  readonly simulation: Simulation;
  readonly plan: SwarmPlan;
  readonly addresses: readonly string[];
  readonly counters: Counters;
  readonly monitor: Monitor;
  readonly onViolation: (violation: Violation) => void;
}

/** Workload of each feature. */
const workloads: Readonly<Record<FeatureName, new (context: FeatureContext) => FeatureWorkload>> = {
  versions: VersionsWorkload,
  store: StoreCallsWorkload,
  locks: LocksWorkload,
  watches: WatchesWorkload,
  leases: LeasesWorkload,
};

export class Features {
  readonly #context: FeaturesContext;
  readonly #random: SeededRandom;
  /** The workloads of this run, with their names. Most runs have none. */
  readonly #workloads: readonly (readonly [FeatureName, FeatureWorkload])[];
  readonly #thinkMs: number;
  #isStopped = false;

  /** Randomly chooses the features of this run. */
  constructor(context: FeaturesContext) {
    this.#context = context;
    const { simulation, plan: { faults, features } } = context;
    this.#random = simulation.random.stream("features");
    const isChosen = this.#random.chance(features.share);
    const names = isChosen
      ? this.#random.shuffle(features.names).slice(0, 1 + this.#random.integer(features.maxCount))
      : [];
    this.#thinkMs = this.#random.between(400, 1_400);
    const hasAccurateClocks = faults.clockRates === 0;
    const onExecuted: FeatureContext["onExecuted"] = (listener) => context.monitor.operationListeners.push(listener);
    const featureContext = { ...context, hasAccurateClocks, onExecuted };
    this.#workloads = names.map((name) => [name, new workloads[name](featureContext)] as const);
  }

  /** Starts the clients. */
  start(): void {
    for (const [name] of this.#clients()) this.#startClient(name);
    if (this.#workloads.length > 0) this.#faultLater();
  }

  /** From now on, no new calls are started and no client faults are injected. */
  stop(): void {
    this.#isStopped = true;
    for (const [name] of this.#clients()) {
      const process = this.#context.simulation.process(name);
      if (process.state === "paused") process.resume();
    }
  }

  /** Reads the final state, after all faults have been healed. */
  async audit(): Promise<void> {
    if (this.#workloads.length === 0) return;
    const process = this.#context.simulation.process("feature auditor");
    const platform = process.start();
    try {
      for (const [, workload] of this.#workloads) {
        await workload.audit(this.#client("auditor", clientsOfEach, workload, platform, auditTimeoutMs));
      }
    } catch (error) {
      if (error instanceof Violation) throw error;
      throw new Violation("convergence", `the final reads of a feature failed: ${error}`, { cause: error });
    }
  }

  /** Describes what is wrong with the recorded histories, or returns null. */
  problem(): string | null {
    for (const [name, workload] of this.#workloads) {
      const problem = workload.problem();
      if (problem !== null) return `${name}: ${problem}`;
    }
    return null;
  }

  /** All clients by name, each with its workload and its number in that workload. */
  #clients(): Map<string, readonly [FeatureWorkload, number]> {
    return new Map(
      this.#workloads.flatMap(([name, workload]) =>
        Array.from({ length: clientsOfEach }, (_, number) => [`${name}${number + 1}`, [workload, number]] as const)
      ),
    );
  }

  #startClient(name: string): void {
    const { simulation, onViolation } = this.#context;
    const process = simulation.process(name);
    const [workload, number] = this.#clients().get(name) ?? [];
    if (process.isAlive || this.#isStopped || workload === undefined || number === undefined) return;
    const platform = process.start();
    const client = this.#client(`${name}#${process.lives}`, number, workload, platform, callTimeoutMs);
    this.#run(client, workload).catch((error) => {
      onViolation(new Violation("harness", `client ${client.name} has failed: ${error}`, { cause: error }));
    });
  }

  #client(
    name: string,
    number: number,
    workload: FeatureWorkload,
    platform: Platform,
    timeoutMs: number,
  ): FeatureClient {
    const { network, clock, random } = platform;
    const { addresses } = this.#context;
    const options = { network, clock, random, timeoutMs };
    return {
      name,
      number,
      clerk: workload.makeClerk?.(addresses, options) ?? new Clerk(addresses, options),
      sessionless: new Clerk(addresses, { ...options, sessions: false }),
      random: this.#random.stream(name),
      sleep: (delayMs) => sleep(clock, delayMs),
    };
  }

  async #run(client: FeatureClient, workload: FeatureWorkload): Promise<void> {
    while (!this.#isStopped) {
      await client.sleep(client.random.between(0, 2 * this.#thinkMs));
      if (this.#isStopped) return;
      try {
        await workload.turn(client);
      } catch (error) {
        if (!(error instanceof ClerkError)) throw error;
      }
    }
  }

  /** Periodically kills a client or pauses it for a while. */
  #faultLater(): void {
    const { simulation } = this.#context;
    simulation.scheduler.after(2 * faultEveryMs * this.#random.next(), () => {
      if (this.#isStopped) return;
      const name = this.#random.pick([...this.#clients().keys()]);
      const process = simulation.process(name);
      if (process.state === "running") {
        if (this.#random.chance(0.5)) process.pause();
        else process.kill();
        simulation.scheduler.after(100 + 4_000 * this.#random.next(), () => {
          if (process.state === "paused") process.resume();
          else this.#startClient(name);
        });
      }
      this.#faultLater();
    });
  }
}
