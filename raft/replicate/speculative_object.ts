/**
 * The leader's speculative copy of a state, on which commands, timers and migrations run before they are committed.
 *
 * Running a command, timer or migration involves two steps. In one step, the program's function runs in a transaction.
 * The timers and effects that the function schedules are buffered, and everything is undone if it throws. The other
 * step updates the system area (`system_area.ts`), which holds the schedule, the idempotency keys and the state's
 * version. That step is outside the transaction, and cannot fail.
 *
 * @module
 */
import { CborWriter } from "../common/encoding/cbor_writer.ts";
import type { Random } from "../common/ports/clock.ts";
import { defineThresholds } from "../common/hooks/thresholds.ts";
import type { RunContext, Running, RunTask } from "../rsm/service/served_machine.ts";
import type { UnrecordedDeletions } from "./legacy/deletions.ts";
import type { Rollout } from "./deploy/rollout.ts";
import { writeCheck, writeInitial } from "./state/changes.ts";
import { decodeOrdinary } from "./state/codec.ts";
import { type Alteration, StateBrokenError, StateError, stateFull } from "./state/copy.ts";
import { detailsOf, stackOf } from "./program/error_details.ts";
import { forgetExpired, forgottenPerKey, recordOf, remember } from "../rsm/service/idempotency.ts";
import { fingerprintOfCall, refusalIfFull, storedResult } from "./jobs/idempotency.ts";
import type { Invocation } from "./state/inherited.ts";
import {
  encodedUndefined,
  encodeResult,
  failureOf,
  initialProblem,
  maxResultBytes,
  type ObjectCall,
  type ObjectCommand,
  objectProtocol,
  type ObjectResult,
} from "./program/object_protocol.ts";
import {
  isStepBlocking,
  migratingCounter,
  type Program,
  type ReplicatedContext,
  requiredVersion,
  type Step,
  type Stored,
  versionCounter,
} from "./program/program.ts";
import { findJob, type Job, migrationIndex, resumingCounter } from "./program/job_record.ts";
import type { JobChange } from "./jobs/listing.ts";
import { hasRecurring, Schedule } from "./jobs/schedule.ts";
import type { PlainState } from "./state/state.ts";
import { Quota, type StateLimits, type Work } from "./quota.ts";
import type { Growth } from "./state/size.ts";
import type { GrowthWarnings } from "./growth_warnings.ts";
import { type SystemArea, tables } from "./program/system_area.ts";
import { timeOf } from "../rsm/service/records.ts";

const thresholds = defineThresholds("idempotency", {
  /** Maximum number of expired keys that one command removes. */
  sweepKeys: { normal: 256, tiny: 1 },
});

/**
 * A recurring command may be refused because it has blocked a leader for longer than the election timeout. Its next run
 * could cause another election, so that run is delayed by this many extra milliseconds.
 */
const overrunPauseMs = 60_000;

const done: ObjectResult = { kind: "done", value: encodedUndefined };

/**
 * How many times a function's return value is written to the log: never for a timer or a migration, once for a call,
 * and twice for a call with an idempotency key.
 */
const copies = { dropped: 0, returned: 1, remembered: 2 } as const;

/** What all speculative copies of a machine share. */
interface SharedParts<State extends object> {
  readonly program: Program<State>;
  readonly rollout: Rollout;
  readonly growth: GrowthWarnings<State>;
  readonly limits: StateLimits;
  readonly deletions: UnrecordedDeletions<State>;
}

/** See {@link Running}. */
export class SpeculativeObject<State extends object> implements Running<ObjectCommand, ObjectResult> {
  readonly state: PlainState<State>;
  readonly system: SystemArea;
  readonly #program: Program<State>;
  readonly #rollout: Rollout;
  readonly #growth: GrowthWarnings<State>;
  readonly #schedule: Schedule;
  readonly #limits: StateLimits;
  readonly #deletions: UnrecordedDeletions<State>;
  #quota: Quota;
  #isInitialized: boolean;
  #isCheckDue: boolean;
  /** What {@link prepare} returns from now on; undefined while it may have work to do. */
  #prepared: string | null | undefined;
  /** See {@link RunContext.refusal}. */
  #refusal: string | undefined;
  /**
   * The number of bytes still available for the running command's changes. The changes share one size limit with the
   * command's result and the jobs that it schedules. The limit exists because all three must fit into a log entry,
   * together with other commands.
   */
  #remainingBytes = maxResultBytes;
  /** What the running function is for, and the size of the records that it adds to the system area. */
  #work: Work = "call";
  #recordBytes = 0;
  readonly #recorder = {
    to: new CborWriter(),
    last: null as object | null,
    maxBytes: () => this.#remainingBytes,
    admit: (growth: Growth) => this.#quota.admit(this.#work, growth, this.#recordBytes),
    onAltered: (alteration: Alteration) => this.#program.warn(alteration),
  };

  /** Takes ownership of `copy`. See `ServedMachine.running` for `isChecked`. */
  constructor(
    copy: Stored<State>,
    { program, rollout, growth, limits, deletions }: SharedParts<State>,
    random: Random,
    isInitialized: boolean,
    isChecked: boolean,
  ) {
    this.state = copy.state;
    this.system = copy.system;
    this.#program = program;
    this.#rollout = rollout;
    this.#growth = growth;
    this.#limits = limits;
    this.#deletions = deletions;
    this.#quota = new Quota(limits, copy);
    this.#schedule = new Schedule(copy.system, program, random);
    this.#isInitialized = isInitialized;
    this.#isCheckDue = isChecked && isInitialized;
  }

  /** See {@link Running.bufferedBytes}. */
  get bufferedBytes(): number {
    return this.system.bufferedBytes;
  }

  /** See {@link Running.isRenewalDue}. */
  get isRenewalDue(): boolean {
    return this.#quota.isRenewalDue;
  }

  /** See {@link Running.hasCostlyDigest}. */
  get hasCostlyDigest(): boolean {
    return this.#growth.isAboveAdvisedBytes;
  }

  /** See {@link Running.digest}. */
  digest(): number {
    return this.system.digestWith(this.state.digest());
  }

  /** See {@link Running.taskOf}. */
  taskOf(command: ObjectCommand | null): RunTask | null {
    if (command === null) {
      const { version } = this.#program;
      const isDue = this.#prepared === undefined && requiredVersion(this.system) < version;
      if (!isDue) return null;
      // Each batch has its own id. Before a step has begun, an older leader's calls may still change the digest.
      const progress = isStepBlocking(this.system) ? this.digest() : this.system.number(versionCounter);
      return { name: "migrate", id: `migration ${version} ${progress}` };
    }
    if (command.kind === "fire") return { name: command.job.name, id: `timer ${command.job.origin}` };
    return command.kind === "call" ? command : null;
  }

  /**
   * Initializes or migrates the state, fills in new fields and declares recurring work; see {@link Running.prepare}.
   */
  prepare({ clusterTimeMs, refusal }: RunContext, changes: CborWriter): string | null {
    if (this.#prepared !== undefined) return this.#prepared;
    this.#refusal = refusal;
    const program = this.#program;
    const rollout = this.#rollout;
    const system = this.system;
    const problem = rollout.versionProblem(system);
    if (problem !== null) return problem;
    if (requiredVersion(system) < program.version && rollout.clearance !== "granted") return rollout.lacksMajority;
    const failure = this.#isInitialized ? this.#upgrade(clusterTimeMs, changes) : this.#bootstrap(changes);
    rollout.prepared(failure);
    if (failure !== null || !this.#isInitialized) {
      this.#prepared = failure;
      return failure;
    }
    // Otherwise the next call runs the next batch, in an entry of its own.
    if (requiredVersion(system) === program.version) {
      this.#prepared = null;
      // A leader with a newer program has begun this program's own step.
      if (isStepBlocking(system)) this.#schedule.continueMigration(true, clusterTimeMs);
      if (!hasRecurring(system, program)) this.#schedule.declareRecurring(clusterTimeMs);
    }
    this.finish(changes);
    return null;
  }

  /** Runs the next batch of the migration, and returns its error or null. Drop this copy afterwards. */
  tryMigration(nowMs: number): string | null {
    const from = this.system.number(versionCounter);
    const step = this.#program.stepAfter(from);
    const result = this.#migrate(this.#program.absentFields(this), step, nowMs);
    return result.kind === "done" ? null : `cannot migrate from version ${from} to ${step.version}: ${result.message}`;
  }

  /**
   * Sets the initial state if it must be stored together with a version or a schedule. Returns an error message, or
   * null.
   */
  #bootstrap(changes: CborWriter): string | null {
    if (!this.#program.needsSystemArea) return null;
    const problem = this.#initialize(changes);
    if (problem === null && this.#program.version > 0) this.system.setNumber(versionCounter, this.#program.version);
    return problem;
  }

  /**
   * Adds new top-level fields and runs a batch of the migration, in one transaction. Returns an error message, or null.
   */
  #upgrade(nowMs: number, changes: CborWriter): string | null {
    const program = this.#program;
    const system = this.system;
    const from = system.number(versionCounter);
    this.#deletions.warn(this);
    const fields = this.#deletions.newFields(this);
    const step = requiredVersion(system) < program.version ? program.stepAfter(from) : null;
    if (fields.length === 0 && step === null) return null;
    const misfit = step?.code === undefined ? program.whyFieldsDoNotFit(this, fields) : null;
    if (misfit !== null) return misfit;
    const work = [
      ...fields.length > 0 ? [`fill in ${fields.map((field) => JSON.stringify(field)).join(", ")}`] : [],
      ...step !== null ? [`migrate from version ${from} to ${step.version}`] : [],
    ].join(" and ");
    // Report it first, in case it crashes or hangs this node.
    program.emit("stateUpgrading", `The leader changes the stored state to ${work}`);
    this.#recordIn(changes);
    const result = this.#migrate(fields, step, nowMs);
    if (result.kind !== "done") return `cannot ${work}: ${result.message}`;
    if (step !== null && system.count(tables.moved) > 0) system.setNumber(resumingCounter, 1);
    return null;
  }

  /** Fills in `fields`, runs one batch of `step`, and records whether the step has ended. */
  #migrate(fields: readonly string[], step: Step<State> | null, nowMs: number): ObjectResult {
    const program = this.#program;
    const system = this.system;
    const from = system.number(versionCounter);
    const begun = system.number(migratingCounter);
    const continuesBegunStep = step?.version === begun && step.code !== undefined;
    if (step !== null && begun > 0 && !continuesBegunStep) {
      return { kind: "wrong", message: `the step to version ${begun} is unfinished; keep it in \`migrations\`` };
    }
    let hasMore = false;
    const batch = (state: State, context: ReplicatedContext): unknown => {
      const returned = program.upgrade(state, fields, step, context);
      hasMore = returned === "more";
      const hasScheduled = this.#schedule.requestedBytes > 0;
      if (step !== null && hasScheduled) program.assertMaySchedule(from, step);
      // A timer that the step schedules may still convert a field.
      const isFinished = !hasMore && !hasScheduled;
      if (step !== null && isFinished) program.assertConverted(state, step);
      return returned;
    };
    this.#work = "migration";
    const result = this.#transact("migrate", batch, nowMs, copies.dropped, { code: step?.code });
    if (result.kind !== "done" || step === null) return result;
    if (hasMore || begun > 0) system.setNumber(migratingCounter, hasMore ? step.version : 0);
    if (!hasMore) system.setNumber(versionCounter, step.version);
    this.#schedule.continueMigration(hasMore && step.version === program.version, nowMs);
    return result;
  }

  /** See {@link Running.run}. */
  run(
    command: ObjectCommand,
    { clusterTimeMs, refusal }: RunContext,
    changes: CborWriter,
  ): ObjectResult {
    this.#refusal = refusal;
    this.#recordIn(changes);
    if (!this.#isInitialized) {
      // Ignore the initial state in an `initialize` command. Another node's initial state may lack fields of this
      // program, and `finish` would record those fields as deleted.
      const problem = this.#initialize(changes);
      if (problem !== null) return { kind: "wrong", message: problem };
    }
    switch (command.kind) {
      case "call":
        return this.#call(command, clusterTimeMs);
      case "claim":
      case "fire":
        return this.#start(command, clusterTimeMs);
      case "settle":
        return this.#settle(command.job, command.error, clusterTimeMs);
      case "release":
        this.#schedule.release(command.job, clusterTimeMs);
        return done;
      case "resume":
        return { kind: "done", value: encodeResult(this.#schedule.resumeWaiting(command.cursor, clusterTimeMs)) };
      case "cancel":
      case "retry":
        return { kind: "done", value: encodeResult(this.#change(command, clusterTimeMs)) };
      case "forget":
        forgetExpired(this.system, clusterTimeMs, thresholds.sweepKeys);
        return done;
      default:
        return done;
    }
  }

  /** See {@link Running.finish}. */
  finish(changes: CborWriter): void {
    if (!this.#isInitialized) return;
    this.#program.recordDeletions(this);
    this.#quota.recordsWritten(this.system.bufferedBytes);
    this.system.flush(changes);
  }

  #recordIn(changes: CborWriter): void {
    this.#recorder.to = changes;
    if (changes.length === 0) this.#recorder.last = null;
    if (this.#isCheckDue) writeCheck(changes, this.state.digest() >>> 0);
    this.#isCheckDue = false;
  }

  /** Sets the initial state to this program's. Returns an error message, or null. */
  #initialize(changes: CborWriter): string | null {
    const initial = this.state.encode();
    const problem = initialProblem(initial);
    if (problem !== null) return problem;
    this.state.decode(initial);
    this.#quota = new Quota(this.#limits, this);
    writeInitial(changes, initial);
    this.#recorder.last = null;
    this.#isInitialized = true;
    return null;
  }

  #call({ name, argument, key = "" }: ObjectCall, nowMs: number): ObjectResult {
    if (key === "") return this.#execute(name, argument, nowMs, copies.returned);
    const program = this.#program;
    const fingerprint = fingerprintOfCall(name, argument);
    forgetExpired(this.system, nowMs, forgottenPerKey);
    const answer = storedResult(this.system, key, fingerprint) ?? refusalIfFull(this.system, program.maxResultsBytes);
    if (answer !== null) return answer;
    const result = this.#execute(name, argument, nowMs, copies.remembered);
    if (isRefusedAsFull(result)) return result;
    const refusal = result.kind === "done" ? null : this.#quota.refusalOfRecord();
    if (refusal !== null) return failureOf(refusal);
    // Do not store the error for an unknown command, because a retry may reach a later leader that has the command.
    if (program.command(name) !== undefined) {
      remember(this.system, key, recordOf(fingerprint, result, objectProtocol.result), nowMs + program.retentionMs);
    }
    return result;
  }

  /** Claims or runs a job, unless something else has happened to it, or this program cannot run it. */
  #start({ kind, job }: { readonly kind: "claim" | "fire"; readonly job: Job }, nowMs: number): ObjectResult {
    const schedule = this.#schedule;
    // A claimed timer is in the slot of its retry.
    const isClaimedTimer = kind === "fire" && job.unfinished > 0;
    const isDue = isClaimedTimer || timeOf(job.slot) <= nowMs;
    if (!schedule.has(job) || !isDue) return done;
    if (job.index !== migrationIndex && !this.#program.has(job.name)) {
      schedule.postpone(job, "the leader's program lacks it", nowMs);
      const message =
        `The scheduled ${job.name} is postponed, because the leader's program lacks it. Deploy one that has it`;
      return { kind: "wrong", message };
    }
    if (!schedule.isInPlace(job)) {
      schedule.resume(job, nowMs);
      return done;
    }
    if (kind === "fire") return this.#fire(job, nowMs);
    return { kind: "done", value: encodeResult(schedule.claim(job, nowMs)) };
  }

  /** Runs a timer, or the next batch of a migration. The result reports only success or failure. */
  #fire(job: Job, nowMs: number): ObjectResult {
    const program = this.#program;
    const schedule = this.#schedule;
    const isMigration = job.index === migrationIndex;
    // Remove it first, so that it can schedule its next run even if the schedule is full.
    schedule.remove(job);
    const result = isMigration
      ? this.#continueMigration(nowMs)
      : this.#execute(job.name, job.argument, nowMs, copies.dropped, job);
    if (result.kind === "done") {
      schedule.recur(job, nowMs);
      return done;
    }
    const { message } = result;
    if (isRefusedAsFull(result)) {
      schedule.postpone({ ...job, unfinished: 0 }, "the state is full", nowMs);
      return { ...result, message: `The scheduled command ${job.name} is postponed: ${message}` };
    }
    if (job.periodMs === 0) schedule.fail(job, message, nowMs);
    else schedule.recur(job, this.#refusal === undefined ? nowMs : nowMs + overrunPauseMs, message);
    const what = isMigration
      ? `A batch of the migration to version ${program.version}`
      : `The scheduled command ${job.name}`;
    return { ...result, message: `${what} failed and changed nothing: ${message}` };
  }

  #continueMigration(nowMs: number): ObjectResult {
    const rollout = this.#rollout;
    if (rollout.isTrialAhead(this.system)) return { kind: "wrong", message: rollout.wouldSkipBatch };
    return this.#migrate([], this.#program.stepAfter(this.system.number(versionCounter)), nowMs);
  }

  /** Records the outcome of an effect's attempt. A success counts even if a later attempt has begun. */
  #settle(job: Job, error: string | null, nowMs: number): ObjectResult {
    const system = this.system;
    const schedule = this.#schedule;
    if (error !== null) {
      return schedule.has(job) ? { kind: "done", value: encodeResult(schedule.fail(job, error, nowMs)) } : done;
    }
    const stored = findJob(system, job.origin);
    if (stored?.id !== job.id) return done;
    schedule.remove(stored);
    schedule.recur(job, nowMs);
    return done;
  }

  #change({ kind, id }: { readonly kind: "cancel" | "retry"; readonly id: string }, nowMs: number): JobChange {
    const job = findJob(this.system, id);
    if (job === null) return "missing";
    if (kind === "retry") this.#schedule.resume(job, nowMs);
    else if (job.index === migrationIndex) return "migration";
    else {
      this.#schedule.remove(job);
      this.#schedule.recur(job, nowMs);
    }
    return "changed";
  }

  /** Runs a command of the program, for a call or for a timer. */
  #execute(name: string, argument: Uint8Array, nowMs: number, resultCopies: number, timer?: Job): ObjectResult {
    const program = this.#program;
    const run = program.command(name);
    if (run === undefined) {
      const message = `${program.lacks("the program of the leader", name)}. Start every node with the same program`;
      return { kind: "wrong", message };
    }
    this.#work = timer === undefined ? "call" : "timer";
    return this.#transact(
      name,
      (state, context) => run.call(program.commands, state, decodeOrdinary(argument), context),
      nowMs,
      resultCopies,
      { code: run, argument },
      timer,
    );
  }

  /** Runs a function of the program. Its changes and the jobs that it schedules take effect together, or not at all. */
  #transact(
    name: string,
    body: (state: State, context: ReplicatedContext) => unknown,
    clusterTimeMs: number,
    resultCopies: number,
    invocation: Invocation,
    timer?: Job,
  ): ObjectResult {
    if (this.#refusal !== undefined) return { kind: "wrong", message: this.#refusal };
    const schedule = this.#schedule;
    let details: Uint8Array | undefined;
    try {
      let value = encodedUndefined;
      this.state.run(
        (state) => {
          // `PlainState.run` may undo this function and call it again (see `inherited.ts`), so discard earlier results.
          value = encodedUndefined;
          details = undefined;
          schedule.close();
          schedule.open();
          const context = { clusterTimeMs, random: Math.random, after: schedule.after, cancel: schedule.cancel };
          let returned: unknown;
          try {
            returned = body(state, context);
          } catch (error) {
            details = detailsOf(error);
            throw error;
          }
          // `PlainState.run` throws if the result is a promise, and suppresses any later rejection of that promise.
          if (returned instanceof Promise) return returned as never;
          if (returned !== undefined && resultCopies > 0) value = encodeResult(returned);
          this.#remainingBytes = maxResultBytes - resultCopies * value.length - schedule.requestedBytes;
          if (this.#remainingBytes < 0) throw tooLarge(maxResultBytes - this.#remainingBytes);
          this.#recordBytes = schedule.addedBytes(timer) + (resultCopies === copies.remembered ? value.length : 0);
          return undefined;
        },
        this.#recorder,
        invocation,
      );
      schedule.commit(clusterTimeMs);
      this.#growth.check(this.state, this.#quota.usedBytes, this.#limits.quotaBytes);
      return { kind: "done", value };
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      if (error instanceof TypeError || error instanceof ReferenceError) {
        this.#program.emit("commandFailed", `${name} failed, probably because of a bug: ${stackOf(error)}`);
      }
      return failureOf(error, details);
    } finally {
      schedule.close();
    }
  }
}

function isRefusedAsFull(result: ObjectResult): boolean {
  return result.kind === "wrong" && result.code === stateFull;
}

function tooLarge(bytes: number): StateError {
  return new StateError(
    `The result and the schedule of the command have ${bytes} bytes, and ${maxResultBytes} is the limit. The result ` +
      "of a call with an idempotency key counts twice",
  );
}
