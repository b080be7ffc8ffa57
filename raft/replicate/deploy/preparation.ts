/**
 * The leader's part of a deploy. It *prepares* the state for this node's program: it migrates the state, adds new fields
 * and schedules recurring work. If the program cannot run commands on the state, it transfers leadership to a member
 * whose program can. `replicate/scheduler.ts` calls it before it runs any job.
 *
 * @module
 */
import type { ClusterStatus } from "../../server/status.ts";
import { requiredVersion } from "../program/program.ts";
import type { DeployedMachine, ObjectService } from "./contracts.ts";
import { hasMajority, transfereeIn, untriedPeerIn } from "./member_versions.ts";

/** How long a leader that has tried the migration keeps offering it to another node, in milliseconds. */
const handoverMs = 5_000;

/** Prepares the state while this node leads. */
export class Preparation<State extends object> {
  readonly #machine: DeployedMachine<State>;
  readonly #service: ObjectService;
  /** The end of {@link handoverMs} in monotonic milliseconds; null until the first offer in this term. */
  #handoverEndMs: number | null = null;

  constructor(machine: DeployedMachine<State>, service: ObjectService) {
    this.#machine = machine;
    this.#service = service;
  }

  /** Call it when this node has gained or lost leadership. */
  termChanged(): void {
    this.#machine.rollout.termChanged();
    this.#handoverEndMs = null;
  }

  /** Starts the next step. Returns null if the state is prepared. */
  step(signal: AbortSignal): Promise<void> | null {
    const { rollout, system, isPrepared } = this.#machine;
    const isHandoverDue = rollout.hasTried(system) && rollout.clearance === "unknown";
    return !isPrepared || isHandoverDue ? this.#prepare(signal) : null;
  }

  /** A migration cannot be undone. Were a minority to migrate, its loss would leave no node that can run commands. */
  async #prepare(signal: AbortSignal): Promise<void> {
    const machine = this.#machine;
    const service = this.#service;
    const { program, rollout } = machine;
    const hasBegun = requiredVersion(machine.system) >= program.version;
    const needsMajority = !hasBegun || rollout.hasTried(machine.system);
    if (needsMajority && rollout.clearance !== "granted") {
      const cluster = await service.clusterStatus(signal);
      if (signal.aborted || this.#givesWay(cluster, hasBegun, signal)) return;
    }
    const result = await service.executeOwn({ kind: "prepare" });
    const problem = machine.unavailableReason();
    if (result !== null || problem === null || signal.aborted) return;
    program.emit("programBlocked", `This node cannot run commands: ${problem}`);
    this.#yield(await service.clusterStatus(signal), signal);
  }

  /** Decides whether this node may migrate. Returns true if it has begun to transfer leadership instead. */
  #givesWay(cluster: ClusterStatus, hasBegun: boolean, signal: AbortSignal): boolean {
    const { program, rollout, system } = this.#machine;
    const mayMigrate = hasBegun || hasMajority(cluster, program.version);
    if (mayMigrate && rollout.hasTried(system) && this.#handOverMigration(cluster)) return true;
    rollout.votersCounted(mayMigrate, system);
    // A deploy that has only begun is no problem, as long as an older node can take over.
    return rollout.clearance !== "granted" && this.#yield(cluster, signal);
  }

  /** Transfers leadership to a node that has made no trial (`migration_trial.ts`), and returns whether it does. */
  #handOverMigration(cluster: ClusterStatus): boolean {
    const { program, rollout, system } = this.#machine;
    const { node, clock } = this.#service;
    const transferee = untriedPeerIn(cluster, program.version);
    this.#handoverEndMs ??= clock.monotonicMs() + handoverMs;
    if (transferee !== undefined && clock.monotonicMs() < this.#handoverEndMs) {
      node.transferLeadership(transferee);
      return true;
    }
    if (rollout.isTrialAhead(system)) return false;
    program.emit(
      "migrationRepeated",
      `This node runs the migration to version ${program.version} after trying it on a copy, because no other node ` +
        "can take over. If a step keeps its progress in a variable, check the state for a skipped batch",
    );
    return false;
  }

  /**
   * Transfers leadership to a member that can run commands, and returns whether there is one. If there is none, this
   * node stays the leader and refuses calls.
   */
  #yield(cluster: ClusterStatus, signal: AbortSignal): boolean {
    const { node } = this.#service;
    const { program, rollout, system, needsMigration } = this.#machine;
    const required = requiredVersion(system);
    const older = needsMigration ? transfereeIn(cluster, required, program.version) : undefined;
    // Two nodes that have both made a trial would pass leadership back and forth.
    const transferee = rollout.clearance === "trialAhead"
      ? older ?? untriedPeerIn(cluster, program.version)
      : transfereeIn(cluster, required);
    if (transferee !== undefined && !signal.aborted) node.transferLeadership(transferee);
    return transferee !== undefined;
  }
}
