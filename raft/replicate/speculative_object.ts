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
import { systemAreaSince } from "../core/version.ts";
import { CborWriter } from "../encoding/cbor_writer.ts";
import type { Random } from "../ports/clock.ts";
import { defineThresholds } from "../ports/thresholds.ts";
import type { EntryContext, RunContext, Running, RunTask } from "../service/served_machine.ts";
import { writeCheck, writeInitial } from "./state/changes.ts";
import { decodeOrdinary } from "./state/codec.ts";
import { type Alteration, StateBrokenError, StateError } from "./state/copy.ts";
import { detailsOf, stackOf } from "./error_details.ts";
import { forgetExpired, forgottenPerKey, recordOf, remember } from "../service/idempotency.ts";
import { fingerprintOfCall, refusalIfFull, storedResult } from "./jobs/idempotency.ts";
import type { Invocation } from "./state/inherited.ts";
import {
  encodedUndefined,
  encodeResult,
  failureOf,
  initialProblem,
  maxResultBytes,
  needsUpgrade,
  type ObjectCall,
  type ObjectCommand,
  objectProtocol,
  type ObjectResult,
} from "./object_protocol.ts";
import { type Program, type ReplicatedContext, type Stored, versionCounter } from "./program.ts";
import { hasRecurring, jobAt, Schedule } from "./jobs/schedule.ts";
import { manyEntries, maxEntries, type PlainState } from "./state/state.ts";
import { type SystemArea, tables } from "./system_area.ts";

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

/** See {@link Running}. */
export class SpeculativeObject<State extends object> implements Running<ObjectCommand, ObjectResult> {
  readonly state: PlainState<State>;
  readonly system: SystemArea;
  readonly #program: Program<State>;
  readonly #schedule: Schedule;
  #isInitialized: boolean;
  #isCheckDue: boolean;
  /** The cluster version with which {@link prepare} last ran, and the problem that it returned. */
  #clusterVersion = 0;
  #problem: string | null = null;
  /** See {@link RunContext.refusal}. */
  #refusal: string | undefined;
  /**
   * The number of bytes still available for the running command's changes. The changes share one size limit with the
   * command's result and the jobs that it schedules. The limit exists because all three must fit into a log entry,
   * together with other commands.
   */
  #remainingBytes = maxResultBytes;
  readonly #recorder = {
    to: new CborWriter(),
    last: null as object | null,
    maxBytes: () => this.#remainingBytes,
    clusterVersion: 0,
    onAltered: (alteration: Alteration) => this.#program.warn(alteration),
  };
  /** Whether this leader has warned that the state is nearly full. */
  #isNearlyFull = false;

  /** Takes ownership of `copy`. See `ServedMachine.running` for `isChecked`. */
  constructor(
    copy: Stored<State>,
    program: Program<State>,
    random: Random,
    isInitialized: boolean,
    isChecked: boolean,
  ) {
    this.state = copy.state;
    this.system = copy.system;
    this.#program = program;
    this.#schedule = new Schedule(copy.system, program, random);
    this.#isInitialized = isInitialized;
    this.#isCheckDue = isChecked && isInitialized;
  }

  /** See {@link Running.bufferedBytes}. */
  get bufferedBytes(): number {
    return this.system.bufferedBytes;
  }

  get #hasSystemArea(): boolean {
    return this.#clusterVersion >= systemAreaSince;
  }

  /** See {@link Running.digest}. */
  digest(): number {
    return this.system.digestWith(this.state.digest());
  }

  /** See {@link Running.taskOf}. */
  taskOf(command: ObjectCommand | null, clusterTimeMs: number): RunTask | null {
    if (command === null) {
      const { version } = this.#program;
      const isDue = version > 0 && this.#problem === null && this.system.number(versionCounter) < version;
      return isDue ? { name: "migrate", id: `migration ${version}` } : null;
    }
    if (command.kind !== "fire") return command.kind === "call" ? command : null;
    const [slot] = this.system.due(tables.timers, clusterTimeMs, 1);
    const job = jobAt(this.system, slot);
    return job === null ? null : { name: job.name, id: `timer ${slot}` };
  }

  /** Initializes or migrates the state, fills in new fields and declares recurring work; see {@link Running.prepare}. */
  prepare({ clusterTimeMs, clusterVersion, refusal }: EntryContext, changes: CborWriter): string | null {
    if (clusterVersion === this.#clusterVersion) return this.#problem;
    this.#clusterVersion = this.#recorder.clusterVersion = clusterVersion;
    this.#refusal = refusal;
    const program = this.#program;
    this.#problem = program.versionProblem(this.system, clusterVersion);
    if (this.#problem !== null) return this.#problem;
    this.#problem = program.failure = this.#isInitialized
      ? this.#upgrade(clusterTimeMs, changes)
      : this.#bootstrap(changes);
    if (this.#problem !== null || !this.#hasSystemArea || !this.#isInitialized) return this.#problem;
    if (this.system.number(versionCounter) < program.version) this.system.setNumber(versionCounter, program.version);
    if (!hasRecurring(this.system, program)) this.#schedule.declareRecurring(clusterTimeMs);
    this.finish(changes);
    return null;
  }

  /**
   * Sets the initial state if it must be stored together with a version or a schedule. Returns an error message, or
   * null.
   */
  #bootstrap(changes: CborWriter): string | null {
    return this.#program.needsSystemArea && this.#hasSystemArea ? this.#initialize(null, changes) : null;
  }

  /** Adds new top-level fields and migrates the state, in one transaction. Returns an error message, or null. */
  #upgrade(nowMs: number, changes: CborWriter): string | null {
    const program = this.#program;
    const from = this.system.number(versionCounter);
    const fields = program.newFields(this, this.#clusterVersion);
    if (fields.length === 0 && from === program.version) return null;
    const steps = [
      ...fields.length > 0 ? [`fill in ${fields.map((field) => JSON.stringify(field)).join(", ")}`] : [],
      ...from < program.version ? [`migrate from version ${from} to ${program.version}`] : [],
    ].join(" and ");
    this.#recordIn(changes);
    const upgrade = (state: State, context: ReplicatedContext): unknown =>
      program.upgrade(state, fields, from, context);
    const result = this.#transact("migrate", upgrade, nowMs, copies.dropped, { code: program.migrate });
    if (result.kind !== "done") return `cannot ${steps}: ${result.message}`;
    program.emit("stateUpgrading", `The leader changes the stored state to ${steps}`);
    return null;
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
      // From cluster version 7 on, ignore the initial state in the command, and use this program's initial state.
      // Another node's initial state may lack fields of this program, and `finish` would record those fields as
      // deleted.
      const problem = this.#initialize(
        command.kind === "initialize" && !this.#hasSystemArea ? command.state : null,
        changes,
      );
      if (problem !== null) return { kind: "wrong", message: problem };
    }
    switch (command.kind) {
      case "call":
        return this.#call(command, clusterTimeMs);
      case "fire":
        return this.#fire(clusterTimeMs);
      case "settle":
        this.#settle(command.slot, command.hasSucceeded, clusterTimeMs);
        return done;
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
    if (!this.#hasSystemArea) return this.#program.presumeDeletions(this);
    this.#program.recordDeletions(this);
    this.system.flush(changes);
  }

  #recordIn(changes: CborWriter): void {
    this.#recorder.to = changes;
    if (changes.length === 0) this.#recorder.last = null;
    if (this.#isCheckDue) writeCheck(changes, this.state.digest() >>> 0);
    this.#isCheckDue = false;
  }

  /** Sets the initial state to `given`, or else to this program's initial state. Returns an error message, or null. */
  #initialize(given: Uint8Array | null, changes: CborWriter): string | null {
    const initial = given ?? this.state.encode();
    const problem = initialProblem(initial);
    if (problem !== null) return problem;
    this.state.decode(initial);
    writeInitial(changes, initial);
    this.#recorder.last = null;
    this.#isInitialized = true;
    return null;
  }

  #call({ name, argument, key = "" }: ObjectCall, nowMs: number): ObjectResult {
    if (key === "") return this.#execute(name, argument, nowMs, copies.returned);
    if (!this.#hasSystemArea) return needsUpgrade;
    const [program, fingerprint] = [this.#program, fingerprintOfCall(name, argument)];
    forgetExpired(this.system, nowMs, forgottenPerKey);
    const answer = storedResult(this.system, key, fingerprint) ?? refusalIfFull(this.system, program.maxResultsBytes);
    if (answer !== null) return answer;
    const result = this.#execute(name, argument, nowMs, copies.remembered);
    // Do not store the error for an unknown command, because a retry may reach a later leader that has the command.
    if (program.command(name) !== undefined) {
      remember(this.system, key, recordOf(fingerprint, result, objectProtocol.result), nowMs + program.retentionMs);
    }
    return result;
  }

  /** Runs the earliest scheduled command, if it is due. The result reports only success or failure. */
  #fire(nowMs: number): ObjectResult {
    const [program, schedule] = [this.#program, this.#schedule];
    const [slot] = this.system.due(tables.timers, nowMs, 1);
    const job = schedule.take(slot);
    if (job === null || slot === undefined) return done;
    const { name, argument } = job;
    if (program.effect(name) !== undefined) {
      schedule.putAsEffect(job, nowMs);
      return done;
    }
    if (program.command(name) === undefined) {
      schedule.retry(job, nowMs);
      const message =
        `The scheduled ${name} is postponed, because the leader's program lacks it. Deploy one that has it`;
      return { kind: "wrong", message };
    }
    schedule.reschedule(job, slot, this.#refusal === undefined ? nowMs : nowMs + overrunPauseMs);
    const result = this.#execute(name, argument, nowMs, copies.dropped);
    if (result.kind === "done") return done;
    return { ...result, message: `The scheduled command ${name} failed and changed nothing: ${result.message}` };
  }

  /** Records the outcome of an effect's attempt, unless the effect was cancelled or replaced in the meantime. */
  #settle(slot: string, hasSucceeded: boolean, nowMs: number): void {
    const job = this.#schedule.take(slot);
    if (job === null) return;
    if (hasSucceeded) this.#schedule.reschedule(job, slot, nowMs);
    else this.#schedule.retry(job, nowMs);
  }

  /** Runs a command of the program, for a call or for a timer. */
  #execute(name: string, argument: Uint8Array, nowMs: number, resultCopies: number): ObjectResult {
    const program = this.#program;
    const run = program.command(name);
    if (run === undefined) {
      const message = `${program.lacks("the program of the leader", name)}. Start every node with the same program`;
      return { kind: "wrong", message };
    }
    return this.#transact(
      name,
      (state, context) => run.call(program.commands, state, decodeOrdinary(argument), context),
      nowMs,
      resultCopies,
      { code: run, argument },
    );
  }

  /** Runs a function of the program. Its changes and the jobs that it schedules take effect together, or not at all. */
  #transact(
    name: string,
    body: (state: State, context: ReplicatedContext) => unknown,
    clusterTimeMs: number,
    resultCopies: number,
    invocation: Invocation,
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
            if (this.#hasSystemArea) details = detailsOf(error);
            throw error;
          }
          // `PlainState.run` throws if the result is a promise, and suppresses any later rejection of that promise.
          if (returned instanceof Promise) return returned as never;
          if (schedule.requestedBytes > 0 && !this.#hasSystemArea) throw needsUpgrade;
          if (returned !== undefined && resultCopies > 0) value = encodeResult(returned);
          this.#remainingBytes = maxResultBytes - resultCopies * value.length - schedule.requestedBytes;
          if (this.#remainingBytes < 0) throw tooLarge(maxResultBytes - this.#remainingBytes);
          return undefined;
        },
        this.#recorder,
        invocation,
      );
      schedule.commit(clusterTimeMs);
      this.#announceGrowth();
      return { kind: "done", value };
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      if (error instanceof TypeError || error instanceof ReferenceError) {
        this.#program.emit("commandFailed", `${name} failed, probably because of a bug: ${stackOf(error)}`);
      }
      return error === needsUpgrade ? needsUpgrade : failureOf(error, details);
    } finally {
      schedule.close();
    }
  }

  /**
   * Warns when the state becomes nearly full. The warning is repeated only if the state first shrinks to below 90% of
   * the warning threshold.
   */
  #announceGrowth(): void {
    const { entries } = this.state;
    if (entries < 0.9 * manyEntries) this.#isNearlyFull = false;
    if (entries < manyEntries || this.#isNearlyFull) return;
    this.#isNearlyFull = true;
    const largest = this.state.largestField();
    this.#program.emit(
      "stateNearlyFull",
      `The state has ${entries} of at most ${maxEntries} entries` +
        (largest === null ? "" : `, ${largest[1]} of them in the field ${JSON.stringify(largest[0])}`) +
        ". Keep a large collection in a ReplicatedMap, whose entries do not count",
    );
  }
}

function tooLarge(bytes: number): StateError {
  return new StateError(
    `The result and the schedule of the command have ${bytes} bytes, and ${maxResultBytes} is the limit. The result ` +
      "of a call with an idempotency key counts twice",
  );
}
