/**
 * Calls the public methods of a node or a `connect()` client, and checks each outcome immediately. Checks that need the
 * run's final state are in `history.ts`.
 *
 * The program numbers the calls that take effect 1, 2, 3 and so on. That number is the call's *position*. The position
 * of a state is the position of the last call that the state contains.
 *
 * @module
 */
import type { Connected } from "../../../raft/replicate/connect.ts";
import { CallError } from "../../../raft/rsm/service/client/contracts/call_error.ts";
import { CommandError } from "../../../raft/replicate/program/calls.ts";
import { NotDoneError } from "../../../raft/node/pending/errors.ts";
import type { Consistency } from "../../../raft/rsm/machine/replicated_state_machine.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { Violation } from "../checks/violation.ts";
import type { History } from "./history.ts";
import type { Plan } from "./plan.ts";
import { type Addition, type App, oddStrings, sightingOf } from "./program.ts";

/** Timeout in milliseconds for a call that must succeed. It is far longer than all faults together. */
export const patientMs = 60_000;

/** State shared by all callers of a run. */
export interface CallerContext {
  readonly simulation: Simulation;
  readonly plan: Plan;
  readonly history: History;
  readonly counters: Counters;
}

/** A call's timeout and abort signal. */
export interface Limits {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** Limits so generous that no fault makes a call exceed them. */
export const patient: Limits = { timeoutMs: patientMs };

/** One user of a node or a client. */
export class Caller {
  readonly name: string;
  readonly #app: Connected<App>;
  readonly #context: CallerContext;
  readonly #random: SeededRandom;
  #calls = 0;
  /** The highest position that this process has seen. Even a stale read must not return an earlier one. */
  #seen = 0;

  constructor(name: string, app: Connected<App>, context: CallerContext) {
    this.name = name;
    this.#app = app;
    this.#context = context;
    this.#random = context.simulation.random.stream(`caller/${name}`);
  }

  /** Draws limits: a short timeout, a signal that is soon aborted, or neither. */
  drawLimits(): Limits {
    const random = this.#random;
    const afterMs = random.between(1, random.pick([10, 100, 700]));
    if (random.chance(0.6)) return patient;
    if (random.chance(0.6)) return { timeoutMs: afterMs };
    const aborting = new AbortController();
    this.#context.simulation.scheduler.after(afterMs, () => aborting.abort());
    return { timeoutMs: patientMs, signal: aborting.signal };
  }

  /** Makes several calls in one event loop turn, so that they share a request. */
  async callSome(drawLimits = (): Limits => this.drawLimits()): Promise<void> {
    const random = this.#random;
    const isLarge = random.chance(this.#context.plan.isLarge ? 0.15 : 0.7);
    await Promise.all(Array.from({ length: 1 + random.integer(6) }, () => {
      const error = random.chance(0.1) ? { unit: random.pick(oddStrings), count: random.pick([1, 2500]) } : null;
      return this.call(drawLimits(), { isLarge, error });
    }));
  }

  /** Makes one call. */
  async call(limits: Limits, { isLarge = false, error = null }: Partial<Addition> = {}): Promise<void> {
    const { simulation, history, counters } = this.#context;
    const addition = { name: `${this.name}/${++this.#calls}`, isLarge, error };
    const [record, startMs] = [history.begin(addition), simulation.nowMs];
    try {
      record(await this.#app.call.add(addition, limits));
    } catch (thrown) {
      if (thrown instanceof CommandError && error !== null) {
        const { message } = thrown;
        const whole = error.unit.repeat(error.count).toWellFormed();
        if (whole.startsWith(message) && message.length >= Math.min(whole.length, 1990)) return record("notDone");
      }
      this.#expectCausedByLimits(`call ${addition.name}`, thrown, limits, startMs);
      const outcome = thrown instanceof CallError ? thrown.outcome : "unknown";
      if (outcome === "notDone") counters.add("command call failed as notDone");
      record(outcome);
    }
  }

  /** Reads with a random consistency and random limits. */
  readRandomly(): Promise<void> {
    return this.read(this.drawLimits(), this.#random.pick(["linearizable", "linearizable", "lease", "stale"]));
  }

  /** Reads once. */
  async read(limits: Limits, consistency: Consistency = "linearizable"): Promise<void> {
    const { simulation, history } = this.#context;
    const [min, startMs] = [consistency === "stale" ? this.#seen : history.committed, simulation.nowMs];
    const what = `a ${consistency} read by ${this.name}`;
    const sighting = await this.#app.read(sightingOf, { ...limits, consistency })
      .catch((error) => {
        // A node that has just started refuses stale reads.
        if (consistency !== "stale" || !(error instanceof NotDoneError)) {
          this.#expectCausedByLimits(what, error, limits, startMs);
        }
      });
    if (sighting === undefined) return;
    history.saw(what, sighting, min);
    this.#seen = Math.max(this.#seen, sighting.last);
    if (limits !== patient) return;
    for await (const { name } of this.#app.jobs.list(limits)) {
      throw new Violation("connect", `nothing has scheduled ${name}`);
    }
  }

  /** Iterates over `follow()` briefly, then ends the iteration in a randomly chosen way. */
  async followBriefly(): Promise<void> {
    const random = this.#random;
    const aborting = new AbortController();
    const values = this.#app.follow(sightingOf, { signal: aborting.signal });
    const end = random.pick([() => aborting.abort(), () => values.return(), () => values[Symbol.asyncDispose]()]);
    this.#context.simulation.scheduler.after(random.between(0, random.pick([10, 500])), () => void end());
    await this.#consume(values, () => false);
  }

  /**
   * Iterates over `follow()` until `isDone` returns true for a state's position. Returns false if, before that,
   * `follow()` reports that the cluster is unreachable.
   */
  followUntil(isDone: (position: number) => boolean): Promise<boolean> {
    return this.#consume(this.#app.follow(sightingOf), isDone);
  }

  async #consume(
    values: AsyncIterable<ReturnType<typeof sightingOf>>,
    isDone: (last: number) => boolean,
  ): Promise<boolean> {
    const { history } = this.#context;
    let min = history.committed;
    try {
      for await (const sighting of values) {
        history.saw(`follow() of ${this.name}`, sighting, min);
        min = sighting.last + 1;
        if (isDone(sighting.last)) break;
      }
      return true;
    } catch (error) {
      if (error instanceof Violation) throw error;
      if (["timeout", "overloaded", "tooManyWaiting"].includes(reasonOf(error))) return false;
      throw new Violation("connect", `follow() of ${this.name} failed: ${error}`, { cause: error });
    }
  }

  /** Throws unless the error is due to the caller's own limits. */
  #expectCausedByLimits(what: string, error: unknown, { timeoutMs, signal }: Limits, startMs: number): void {
    const tookMs = this.#context.simulation.nowMs - startMs;
    const reason = reasonOf(error);
    if (signal?.aborted && (reason === "aborted" || error === signal.reason)) return;
    if (reason === "overloaded" && timeoutMs < patientMs) return;
    // A read on a node is retried while the node refuses it. If the read times out, its error has the reason for the
    // last refusal instead of "timeout".
    const isTimeout = reason === "timeout" || error instanceof NotDoneError;
    if (isTimeout && tookMs >= timeoutMs - 1 && timeoutMs < patientMs) return;
    const check = isTimeout && tookMs >= patientMs - 1 ? "liveness" : "connect";
    throw new Violation(check, `${what} failed after ${Math.round(tookMs)} of ${timeoutMs} ms: ${error}`, {
      cause: error,
    });
  }
}

/** Returns the `reason` of a `CallError` or a `NotDoneError`. */
function reasonOf(error: unknown): string {
  return error instanceof Error ? String(Reflect.get(error, "reason")) : "";
}
