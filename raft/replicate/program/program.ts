/**
 * A *program* is what the application passes to `replicate()`: its initial state, commands, effects, recurring work and
 * version. This module validates the program, and brings a stored state up to date with it.
 *
 * - The stored state has a version, 0 if it was never set. A leader whose program has a higher version migrates the
 *   state in *steps*, one after the other, once a majority of the voters run that version. A step runs in *batches*. Each
 *   batch is one log entry, and the last one also stores the step's version.
 * - No command runs until the step to the program's own version has begun. Its further batches are a job
 *   (`job_record.ts`), and commands run between them. So a failure midway is not an outage.
 * - After the first batch, no change by an older program takes effect. There are two cases. If the change was computed on
 *   the unmigrated state, replicas ignore it: each entry names the entry that it builds on (`changes_entry.ts`), so
 *   they see that the change is outdated. And an older program never runs on the migrated state, because a leader
 *   checks the state's version before it runs commands on a new speculative copy.
 * - A leader whose program is older than the state, or whose migration fails, runs no command, timer or effect. It
 *   refuses calls, which the clients then retry, and transfers leadership to a member that can serve
 *   (`replicate/deploy/preparation.ts`).
 * - The stored state may lack a top-level field of `state()`. Such a field is *filled in* (set to its initial value)
 *   before any command runs, unless a command has deleted it. To distinguish a deleted field from a new one, each such
 *   deletion is recorded in the system area (`system_area.ts`), in the same log entry.
 * - A field keeps its stored kind (`field_kinds.ts`). If the program cannot use that kind, its node is unready, and the
 *   last step of its migration fails. The stored version then stays as it was, so that the former program can return.
 * - Before cluster version 7, deletions are not recorded, so a missing field may be either new or deleted. A program
 *   without a `version` then treats the field as deleted, and emits a warning (`legacy/deletions.ts`).
 *
 * @module
 */
import { describeNumber } from "../../common/encoding/fields.ts";
import type { Emit } from "../../common/monitoring/events.ts";
import { type ChangedKind, describeChange, isUnusable, type Kind, kindOf } from "./field_kinds.ts";
import { migrationIndex } from "./job_record.ts";
import { warnOnce } from "../state/alterations.ts";
import { type Alteration, StateError } from "../state/copy.ts";
import { countEntries, maxEntries, type PlainState } from "../state/state.ts";
import { type SystemArea, tables } from "./system_area.ts";
import { quote } from "../../common/encoding/truncate.ts";

/** The context that a command receives as its third parameter, after the state and the argument. */
export interface ReplicatedContext {
  /** The cluster's time in milliseconds since the Unix epoch. Unlike `Date.now()`, it never goes back. */
  readonly clusterTimeMs: number;
  /** Returns a number like `Math.random()`. Do not use it for secrets. */
  random(): number;
  /**
   * Schedules the command or effect `name` to run with `argument` in `delayMs` milliseconds of cluster time. The
   * scheduled work is committed together with the calling command's changes. It replaces any pending command or effect
   * that has the same `key`. `Name` checks nothing; use `CheckedContext` for that.
   */
  after<Name extends string>(
    delayMs: number,
    name: Name | string,
    argument?: unknown,
    options?: { readonly key?: string | undefined },
  ): void;
  /** Cancels what {@link after} has scheduled under `key`, if anything. */
  cancel(key: string): void;
}

/**
 * Changes the state, or throws and leaves it unchanged. (Declared as a method, so that commands can narrow the type of
 * their argument.)
 */
export type ReplicatedCommand<State> = {
  command(state: State, argument: unknown, context: ReplicatedContext): CommandResult;
}["command"];

/**
 * The return type of a command. It cannot be a promise, because commands are synchronous. Do any asynchronous work
 * before you call the command, or in an effect.
 */
export type CommandResult = string | number | bigint | boolean | null | undefined | void | NotAPromise;

/** An object without the method `then`. */
export type NotAPromise = object & { readonly then?: never };

/** The context that an effect receives after its argument. */
export interface EffectContext {
  /** The same in every attempt, on every node. Pass it as an idempotency key to the service that you call. */
  readonly id: string;
  /** Counts from 1. An attempt is counted before it starts, so a crash counts too, but an orderly stop does not. */
  readonly attempt: number;
  /** Aborted when the attempt times out, or when this node is no longer the leader. */
  readonly signal: AbortSignal;
}

/**
 * Asynchronous work, such as sending mail. It is retried until it returns without throwing. (Declared as a method, so
 * that effects can narrow the type of their argument.)
 */
export type ReplicatedEffect = { effect(argument: unknown, context: EffectContext): unknown }["effect"];

/**
 * One batch of a migration's step. Like a command, it changes the state in place. It returns "more" to be called again.
 * New top-level fields already have their initial values.
 */
export type MigrationStep<State> = {
  step(state: State & Record<string, unknown>, context: ReplicatedContext): "more" | undefined | void;
}["step"];

/** The optional parts of a program, besides its state and its commands. */
export interface ProgramOptions<State> {
  /**
   * The version of the program, an integer; 0 by default. Increase it when the shape of the state changes. Once a
   * leader has migrated the state, programs with a lower version no longer run commands or read.
   */
  readonly version?: number | undefined;
  /**
   * The steps that migrate a stored state, each under the version that it produces. They run in order, and not in a new
   * cluster. Commands run between the batches of the step to {@link version}, but not before.
   *
   * The first newer node runs a *trial*: one batch, on a throwaway copy. That node never begins the real migration.
   *
   * - **If the trial throws**, after the event `migrationTrial`, its node emits `programBlocked`, fails `/readyz` and
   *   tries again every 10 seconds. The trial does not judge the batch's duration.
   * - **If only the node of the trial can lead**, it emits `programBlocked`, and calls wait until you start another
   *   node or restart that one. The reason is that the trial may have changed its variables
   *   (`raft/replicate/deploy/migration_trial.ts`). Later batches of that step fail on that node too, unless the real
   *   first batch left the same state as the trial's. It then continues if no other node can, with the warning
   *   `migrationRepeated`.
   * - **If a later batch of the newest step throws**, calls continue. `balsa status` and `balsa jobs` show it, and it
   *   is retried every 10 seconds, until a corrected program leads.
   * - **If the last step leaves an object or array where `state()` has a `ReplicatedMap`**, its last batch fails as if
   *   it had thrown, unless it schedules a timer. So does a higher `version` without a step.
   * - **If any other batch throws**, the node emits `programBlocked`, fails `/readyz`, and transfers leadership to a
   *   node with the old program. If none can serve, calls time out with the reason. If it crashes its node, it does so
   *   on every leader that runs it, after the event `stateUpgrading`.
   */
  readonly migrations?: Readonly<Record<number, MigrationStep<State>>> | undefined;
  /**
   * Migrates a state of version `from` in a single call: to {@link version}, or to the version before the first of the
   * {@link migrations}. Timers that it schedules are not part of the migration, so it fails if it schedules any while
   * the state is more than one version behind.
   */
  migrate?(state: State & Record<string, unknown>, from: number, context: ReplicatedContext): void;
  /**
   * Effects by name, for `context.after` and {@link every}. An effect runs on the leader, after the command that
   * scheduled it is committed.
   *
   * - **An effect that reads its `signal`** and returns after it was aborted is retried, because it may have stopped
   *   early. The job's timeout then grows by twice the overrun, so an effect that only needs more time ends with its
   *   next attempt.
   * - **A job that crashes or hangs its node is retried.** Balsa cannot tell which of the running jobs was at fault, so
   *   it emits `jobInterrupted` for all of them, and they stay listed as `running`. The pause before each retry
   *   doubles, up to four hours. It also varies from job to job, so that healthy jobs get to run without the faulty
   *   one. To end the pauses, deploy a correction with a higher `version`, or run `balsa jobs retry --all`. That
   *   command also retries the timers that threw.
   * - **An orderly stop costs no attempt**, although the pauses still grow.
   */
  readonly effects?: Readonly<Record<string, ReplicatedEffect>> | undefined;
  /** Time after which an attempt of an effect is aborted and counts as failed, in milliseconds; 60,000 by default. */
  readonly effectTimeoutMs?: number | undefined;
  /**
   * Commands and effects that run periodically and without an argument, each with its period in milliseconds.
   *
   * `every` keeps its times across restarts and retries, and missed periods collapse into one run. A changed period
   * counts from the last run.
   */
  readonly every?: Readonly<Record<string, number>> | undefined;
  /** Limits on the results that are kept for calls with an `idempotencyKey`. */
  readonly idempotency?: {
    /** How long a result is kept, in milliseconds; 24 hours by default. */
    readonly retentionMs?: number | undefined;
    /** Memory for the results, in bytes; 256 MiB by default. When it is used up, calls with new keys are rejected. */
    readonly maxBytes?: number | undefined;
  } | undefined;
}

/**
 * Maximum delay, period and retention, in milliseconds: 1,000 years. Due times are part of the keys in the system area,
 * where they must fit into 48 bits.
 */
export const maxDelayMs: number = 1000 * 365 * 24 * 3600 * 1000;

/** Two counters of the system area: the version of the state, and that of a step that has begun but not ended. */
export const versionCounter = "version";
export const migratingCounter = "migrating";

/** Returns the lowest version of a program that can work on a state. */
export function requiredVersion(system: SystemArea): number {
  return system.number(migratingCounter) || system.number(versionCounter);
}

/** Whether a step is unfinished and has no job, so that its batches run before any command. */
export function isStepBlocking(system: SystemArea): boolean {
  return system.number(migratingCounter) > 0 && system.get(migrationIndex) === undefined;
}

/** A step of a migration. */
export interface Step<State> {
  /** The version that the step produces. */
  readonly version: number;
  /** The program's function, if it has one. */
  readonly code: ((...values: never[]) => unknown) | undefined;
  /** Runs one batch. */
  readonly run: (state: State & Record<string, unknown>, context: ReplicatedContext) => unknown;
}

/** A state and its system area: either the committed pair, or the leader's speculative copy. */
export interface Stored<State extends object> {
  readonly state: PlainState<State>;
  readonly system: SystemArea;
}

/** The validated program of this node. */
export class Program<State extends object> {
  /** The result of `state()`. It never changes. */
  readonly initial: PlainState<State>;
  readonly commands: Readonly<Record<string, ReplicatedCommand<State>>>;
  readonly effects: Readonly<Record<string, ReplicatedEffect>>;
  readonly every: ReadonlyMap<string, number>;
  readonly version: number;
  /** Whether the program needs the system area even if no call uses it. */
  readonly needsSystemArea: boolean;
  readonly effectTimeoutMs: number;
  readonly retentionMs: number;
  readonly maxResultsBytes: number;
  /** Reports events. */
  emit: Emit = () => {};
  /**
   * Warns about a value that behaves differently once it is stored (`alterations.ts`). Similar values get one warning.
   */
  readonly warn: (alteration: Alteration) => void = warnOnce((event, message) => this.emit(event, message));
  readonly #migrate: ProgramOptions<State>["migrate"];
  /** In ascending order. */
  readonly #steps: readonly Step<State>[];
  readonly #fields: readonly string[];

  /** Throws a {@link StateError} if an option is invalid. */
  constructor(
    initial: PlainState<State>,
    commands: Readonly<Record<string, ReplicatedCommand<State>>>,
    options: ProgramOptions<State>,
  ) {
    const { version = 0, migrate, migrations = {}, effects = {}, effectTimeoutMs = 60_000, every = {}, idempotency } =
      options;
    const { retentionMs = 24 * 3600 * 1000, maxBytes = 256 * 1024 * 1024 } = idempotency ?? {};
    if (!Number.isSafeInteger(version) || version < 0) {
      throw invalid(`version is ${describeNumber(version)}; give an integer of 0 or more`);
    }
    const canMigrate = typeof migrate === "function" && version > 0;
    if (migrate !== undefined && !canMigrate) {
      throw invalid("`migrate` must be a function, and needs a `version` of 1 or more");
    }
    for (const [option, value] of Object.entries({ migrations, effects, every })) {
      if (typeof value !== "object" || value === null) throw invalid(`\`${option}\` must be an object`);
    }
    for (const [name, effect] of Object.entries(effects)) {
      if (typeof effect !== "function") throw invalid(`the effect ${name} must be a function`);
      if (Object.hasOwn(commands, name)) throw invalid(`${name} is both a command and an effect; rename one of them`);
    }
    this.initial = initial;
    this.commands = commands;
    this.effects = effects;
    this.version = version;
    this.#migrate = migrate;
    this.#steps = stepsOf(migrations, version);
    this.#fields = initial.fields();
    this.effectTimeoutMs = positive("effectTimeoutMs", effectTimeoutMs);
    this.retentionMs = positive("idempotency.retentionMs", retentionMs);
    this.maxResultsBytes = positive("idempotency.maxBytes", maxBytes);
    this.every = new Map(Object.entries(every).map(([name, periodMs]) => [name, positive(`every.${name}`, periodMs)]));
    for (const name of this.every.keys()) {
      if (!this.has(name)) throw invalid(`\`every\` names ${name}, which is neither a command nor an effect`);
    }
    this.needsSystemArea = version > 0 || this.every.size > 0;
  }

  command(name: string): ReplicatedCommand<State> | undefined {
    return Object.hasOwn(this.commands, name) ? this.commands[name] : undefined;
  }

  effect(name: string): ReplicatedEffect | undefined {
    return Object.hasOwn(this.effects, name) ? this.effects[name] : undefined;
  }

  /** Whether `name` is a command or an effect. */
  has(name: string): boolean {
    return this.command(name) !== undefined || this.effect(name) !== undefined;
  }

  /** Returns the message for a command that this program lacks. */
  lacks(who: string, name: string): string {
    return `${who} has no command ${quote(name)}; it has ${Object.keys(this.commands).join(", ") || "none"}`;
  }

  /** Returns why this program cannot run commands on a state of that version, or null. */
  versionProblem(system: SystemArea): string | null {
    const stored = requiredVersion(system);
    if (stored > this.version) {
      return `the state has version ${stored}, but this node runs version ${this.version} of the program; deploy ` +
        `version ${stored} or later`;
    }
    return null;
  }

  /** Returns the fields of `state()` that are missing from a stored state, except those recorded as deleted. */
  absentFields({ state, system }: Stored<State>): string[] {
    return this.#fields.filter((field) => state.lacks(field) && system.get(deletionKey(field)) === undefined);
  }

  /** Returns why a state has too many entries to fill in `fields`, or null. */
  whyFieldsDoNotFit({ state }: Stored<State>, fields: readonly string[]): string | null {
    if (fields.length === 0) return null;
    const added = fields.reduce((sum, field) => sum + 1 + this.initial.inspectField(field, countEntries), 0);
    const entries = state.entries + added;
    if (entries <= maxEntries) return null;
    const names = fields.map((field) => JSON.stringify(field)).join(", ");
    return `cannot fill in ${names}: The state would have ${entries} entries: ${maxEntries} is the limit. Start the ` +
      "previous program and delete entries, or add a migration that moves a collection into a ReplicatedMap; see " +
      "docs/migrations.md";
  }

  /** Returns the fields whose stored kind differs from `state()`; none unless the state has this program's version. */
  changedKinds({ state, system }: Stored<State>): ChangedKind[] {
    const isCurrent = system.number(versionCounter) === this.version && requiredVersion(system) === this.version;
    return isCurrent ? this.#changedKinds((field) => state.inspectField(field, kindOf)) : [];
  }

  /** Throws if `step`, which has just ended, leaves a field unusable and no later step could convert it. */
  assertConverted(state: State, step: Step<State>): void {
    if (this.#steps.some(({ version }) => version > step.version)) return;
    const change = this.#changedKinds((field) => kindOf(Reflect.get(state, field))).find(isUnusable);
    if (change !== undefined) throw new StateError(describeChange(change, step.version - 1));
  }

  #changedKinds(storedKindOf: (field: string) => Kind | null): ChangedKind[] {
    return this.#fields.flatMap((field) => {
      const declared = this.initial.inspectField(field, kindOf);
      const stored = declared === null ? null : storedKindOf(field);
      return declared === null || stored === null || declared === stored ? [] : [{ field, declared, stored }];
    });
  }

  /** Records every absent field as deleted. Fill in the new fields first, or they would be recorded too. */
  recordDeletions(stored: Stored<State>): void {
    for (const field of this.absentFields(stored)) stored.system.write(deletionKey(field), "");
  }

  /** Returns the step that follows version `from`, which must be lower than this program's. */
  stepAfter(from: number): Step<State> {
    const migrate = this.#migrate;
    const version = (this.#steps[0]?.version ?? this.version + 1) - 1;
    if (migrate === undefined || from >= version) {
      return this.#steps.find((step) => step.version > from) ?? { version: this.version, code: undefined, run() {} };
    }
    const run: Step<State>["run"] = (state, context) => {
      const returned: unknown = migrate.call(this, state, from, context);
      return returned === "more" ? undefined : returned;
    };
    return { version, code: migrate, run };
  }

  /** Throws if `step` is `migrate`, and later versions would be applied before the jobs that it has scheduled run. */
  assertMaySchedule(from: number, step: Step<State>): void {
    if (step.code === step.run || this.version <= from + 1) return;
    throw new StateError(
      `migrate() schedules work that would run only after version ${this.version}. Do that work in \`migrations\`, ` +
        `whose steps can return "more", or deploy version ${from + 1} first`,
    );
  }

  /** The body of the transaction that fills in `fields`, and runs a batch of `step`. */
  upgrade(state: State, fields: readonly string[], step: Step<State> | null, context: ReplicatedContext): unknown {
    for (const field of fields) Reflect.set(state, field, this.initial.field(field));
    const returned = step?.run(state as State & Record<string, unknown>, context);
    const isNewState = typeof returned === "object" && returned !== null && returned !== state &&
      this.#fields.length > 0 && this.#fields.every((field) => Object.hasOwn(returned, field));
    if (isNewState) throw new StateError("migrate() has returned a new state: change the state that it was given");
    return returned;
  }
}

function stepsOf<State>(migrations: Readonly<Record<number, MigrationStep<State>>>, last: number): Step<State>[] {
  const steps = Object.entries(migrations).map(([key, run]) => {
    const version = Number(key);
    if (typeof run === "function" && Number.isInteger(version) && version >= 1 && version <= last) {
      return { version, code: run, run };
    }
    throw invalid(
      `migrations[${quote(key)}] must be a function, under a number from 1 to \`version\`, which is ${last}`,
    );
  });
  return steps.sort((one, other) => one.version - other.version);
}

/**
 * Returns the key that marks a field as deleted. Keys must be well-formed Unicode, so the name is encoded as JSON,
 * which escapes lone surrogates.
 */
function deletionKey(field: string): string {
  return tables.deletedFields + JSON.stringify(field);
}

function positive(option: string, value: unknown): number {
  if (typeof value === "number" && value >= 1 && value <= maxDelayMs) return Math.ceil(value);
  throw invalid(`${option} is ${describeNumber(value)}; give a number from 1 to ${maxDelayMs}`);
}

function invalid(problem: string): StateError {
  return new StateError(`Cannot replicate: ${problem}`);
}
