/**
 * What this process knows about the rollout of its program's version. None of it is replicated.
 *
 * ```text
 * trial      null ──> pending ──> passed          set by `migration_trial.ts`, while an older program leads
 *             ^         │ │         ^
 *             └─────────┘ └──> failed
 *
 * clearance  unknown ──> granted                  set by `preparation.ts`, while this node leads
 *               ^  ├───> noMajority
 *               │  └───> trialAhead
 *               └── a new term, or a refused batch
 * ```
 *
 * A trial cannot undo what its batch does to the program's variables, such as a cursor. It is therefore *ahead* until
 * the real first batch has left the same state, or its step has ended. While it is ahead, this node runs no batch.
 *
 * @module
 */
import { type Program, requiredVersion, type Stored, versionCounter } from "../program/program.ts";
import type { SystemArea } from "../program/system_area.ts";

/** The state of a process's own trial; null if it has made none and plans none. Other nodes read it in the status. */
export type Trial = "pending" | "failed" | "passed" | null;

/** Whether this node may run the migration. That needs a majority of the voters with the program's version. */
export type Clearance = "unknown" | "granted" | "noMajority" | "trialAhead";

/** A batch that a trial has run: the version of its step, and a function that returns the digest of its result. */
interface TriedBatch {
  readonly version: number;
  readonly digest: () => number;
}

/** The only owner of a node's deploy state. */
export class Rollout {
  /** Whether this node found no unusable field when it first caught up; see `changed_kinds.ts`. */
  hasPassedKindCheck = false;
  readonly #program: Pick<Program<object>, "version" | "versionProblem">;
  #trial: Trial = null;
  #trialProblem: string | null = null;
  /** The digest is null after a failed trial. The whole is null once the real migration has caught up with it. */
  #triedBatch: { readonly version: number; readonly digest: number | null } | null = null;
  #clearance: Clearance = "granted";
  #failure: string | null = null;

  constructor(program: Pick<Program<object>, "version" | "versionProblem">) {
    this.#program = program;
  }

  get trial(): Trial {
    return this.#trial;
  }

  /** Why the trial has not passed; null if it has, or if none is needed. */
  get trialProblem(): string | null {
    return this.#trialProblem;
  }

  get clearance(): Clearance {
    return this.#clearance;
  }

  /** Why this node's last attempt to initialize, fill in or migrate the state failed; null if it did not fail. */
  get failure(): string | null {
    return this.#failure;
  }

  /** Whether the migration is unfinished, and a trial may have changed the variables that it uses. */
  hasTried(system: SystemArea): boolean {
    const hasRun = this.#trial === "passed" || this.#trial === "failed";
    return hasRun && system.number(versionCounter) < this.#program.version;
  }

  /** Whether a trial has run a batch that the state may still lack. */
  isTrialAhead(system: SystemArea): boolean {
    return this.#triedBatch !== null && system.number(versionCounter) < this.#triedBatch.version;
  }

  /** Returns why this node cannot run commands on a state, given the versions and the clearance; otherwise null. */
  versionProblem(system: SystemArea): string | null {
    const problem = this.#program.versionProblem(system);
    if (problem !== null || requiredVersion(system) === this.#program.version) return problem;
    if (this.#clearance === "trialAhead") return this.wouldSkipBatch;
    return this.#clearance === "noMajority" ? this.lacksMajority : null;
  }

  /** Why this node runs no batch while {@link isTrialAhead}. */
  get wouldSkipBatch(): string {
    const { version } = this.#program;
    return `the leader has tried the migration to version ${version} on a copy, so a cursor in a variable would ` +
      "skip a batch; deploy that version to another node, or restart the leader";
  }

  /** Why the state is not migrated yet. */
  get lacksMajority(): string {
    const { version } = this.#program;
    return `version ${version} of the program takes over only once a majority of the voters run it; ` +
      "deploy it to more nodes";
  }

  /** This node is unready until a trial has passed. */
  trialPlanned(): void {
    this.#trial = "pending";
    this.#trialProblem = `the migration to version ${this.#program.version} has not been tried yet`;
  }

  /** Another node's trial has passed, which counts for all. */
  trialSkipped(): void {
    this.#trial = null;
    this.#trialProblem = null;
  }

  /** `batch` is null if the step has no code. Once a trial has failed, no later one has a result to compare. */
  trialEnded(problem: string | null, batch: TriedBatch | null): void {
    const hasFailed = problem !== null || this.#trial === "failed";
    if (batch !== null) this.#triedBatch = { version: batch.version, digest: hasFailed ? null : batch.digest() };
    this.#trialProblem = problem;
    this.#trial = problem === null ? "passed" : "failed";
  }

  /** Returns whether the tried step has yet to begin. Call it before a log entry changes the system area. */
  awaitsTriedStep(system: SystemArea): boolean {
    return this.#triedBatch !== null && requiredVersion(system) < this.#triedBatch.version;
  }

  /** Call it after a log entry for which {@link awaitsTriedStep} was true. */
  compareWithTrial({ state, system }: Stored<object>): void {
    const tried = this.#triedBatch;
    if (tried?.version === requiredVersion(system) && state.digest() === tried.digest) this.#triedBatch = null;
  }

  /** This node has gained or lost leadership. */
  termChanged(): void {
    this.#clearance = "unknown";
  }

  /** The leader has counted the voters that run its version. */
  votersCounted(hasMajority: boolean, system: SystemArea): void {
    if (!hasMajority) this.#clearance = "noMajority";
    else this.#clearance = this.isTrialAhead(system) ? "trialAhead" : "granted";
  }

  /** A later batch was due. If this node had to refuse it, it seeks a transferee again. */
  batchFired(): void {
    if (this.#clearance === "trialAhead") this.#clearance = "unknown";
  }

  /** The leader has initialized, filled in or migrated its copy of the state, or has failed to. */
  prepared(failure: string | null): void {
    this.#failure = failure;
  }
}
