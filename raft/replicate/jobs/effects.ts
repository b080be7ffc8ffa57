/**
 * Runs the effects that are due, on the leader. An *effect* is an asynchronous function of the program, such as sending
 * mail. A command schedules it, and it is retried until an attempt succeeds.
 *
 * - The runner reads only the committed schedule. So an effect never starts before the command that scheduled it has
 *   been committed.
 * - A node runs one attempt of an effect at a time. It starts the next attempt only after the promise of the previous
 *   attempt has settled and the outcome has been submitted to the log.
 * - Attempts on different nodes can overlap, because a deposed leader cannot stop its attempt. It can only abort the
 *   attempt's `AbortSignal`.
 * - An attempt that times out no longer counts towards `maxInFlight`, so effects that hang do not block the others.
 *
 * @module
 */
import { truncatedMessageOf } from "../../encoding/truncate.ts";
import type { Clock } from "../../ports/clock.ts";
import { defineThresholds } from "../../ports/thresholds.ts";
import { decodePlain } from "../state/codec.ts";
import { withPrototypes } from "../state/copy.ts";
import type { Program } from "../program.ts";
import { type Job, jobAt } from "./schedule.ts";
import { timeOf } from "../../service/records.ts";
import { type SystemArea, tables } from "../system_area.ts";

const thresholds = defineThresholds("effects", {
  /** Maximum number of attempts in flight. */
  maxInFlight: { normal: 64, tiny: 1 },
});

/** Maximum length of an error message in an event, in characters. */
const maxMessageLength = 500;

/** Options of an {@link EffectRunner}. */
export interface EffectRunnerOptions {
  readonly program: Pick<Program<object>, "effects" | "effect" | "effectTimeoutMs" | "emit">;
  readonly clock: Clock;
  /** Records the outcome of an attempt. Resolves to whether the outcome was committed. */
  readonly settle: (slot: string, hasSucceeded: boolean) => Promise<boolean>;
  /** Called when another effect can start. */
  readonly onCapacity: () => void;
}

/** If an attempt's outcome was not committed, it is submitted again after this many milliseconds. */
const resubmitMs = 100;

/** See the module's description. */
export class EffectRunner {
  readonly #options: EffectRunnerOptions;
  /** The attempts whose outcome is not committed yet, by `slot`: the key of the effect's record in the schedule. */
  readonly #inFlight = new Map<string, AbortController>();
  /** The ids of the effects whose promise has not settled. */
  readonly #running = new Set<string>();
  /** The ids of the effects that succeeded after their timeout. They need no further attempt. */
  readonly #late = new Set<string>();

  constructor(options: EffectRunnerOptions) {
    this.#options = options;
  }

  /**
   * Starts the effects that are due, up to `maxInFlight`. `leading` is aborted when this node's term ends. Returns the
   * cluster time at which the next effect is due; Infinity if there is none, or no capacity for it.
   */
  start(system: SystemArea, nowMs: number, leading: AbortSignal): number {
    const slots: string[] = [];
    let nextMs = Infinity;
    for (const [slot] of system.records(tables.effects)) {
      if (this.#inFlight.size + slots.length >= thresholds.maxInFlight) break;
      if (this.#inFlight.has(slot)) continue;
      if (timeOf(slot) > nowMs) {
        nextMs = timeOf(slot);
        break;
      }
      slots.push(slot);
    }
    for (const slot of slots) {
      const job = jobAt(system, slot);
      if (job !== null) void this.#run(slot, job, leading);
    }
    return nextMs;
  }

  /** Aborts all attempts. Call it when this node is no longer the leader. */
  abort(reason: unknown): void {
    this.#late.clear();
    for (const attempt of this.#inFlight.values()) attempt.abort(reason);
  }

  async #run(slot: string, job: Job, leading: AbortSignal): Promise<void> {
    const { program, clock, settle, onCapacity } = this.#options;
    const attempt = new AbortController();
    this.#inFlight.set(slot, attempt);
    const failure = await this.#attempt(job, attempt);
    if (failure !== null && !leading.aborted) {
      program.emit("effectFailed", `The effect ${job.name} failed and will be retried: ${failure}`);
    }
    while (!leading.aborted && !await settle(slot, failure === null) && !leading.aborted) {
      await new Promise<void>((resolve) => clock.after(resubmitMs, resolve).unref?.());
    }
    this.#inFlight.delete(slot);
    onCapacity();
  }

  /** Resolves to null if the effect has succeeded, and otherwise to the reason. */
  #attempt({ name, argument, id, failures }: Job, attempt: AbortController): Promise<string | null> {
    const { program, clock } = this.#options;
    const effect = program.effect(name);
    if (effect === undefined) return Promise.resolve("the leader's program lacks it");
    if (this.#late.delete(id)) return Promise.resolve(null);
    if (this.#running.has(id)) return Promise.resolve("its last attempt ignores the signal, and is still running");
    const { signal } = attempt;
    const { promise, resolve } = Promise.withResolvers<string | null>();
    const timer = clock.after(program.effectTimeoutMs, () => {
      attempt.abort(new DOMException(`it has not finished within ${program.effectTimeoutMs} ms`, "TimeoutError"));
    });
    signal.addEventListener("abort", () => {
      timer.cancel();
      resolve(messageOf(signal.reason));
    });
    const end = (failure: string | null): void => {
      timer.cancel();
      this.#running.delete(id);
      if (failure === null && signal.reason?.name === "TimeoutError") this.#late.add(id);
      resolve(failure);
    };
    this.#running.add(id);
    const context = { id, attempt: failures + 1, signal };
    new Promise((resolve) => resolve(effect.call(program.effects, withPrototypes(decodePlain(argument)), context)))
      .then(() => end(null), (error) => end(messageOf(error)));
    return promise;
  }
}

function messageOf(error: unknown): string {
  return truncatedMessageOf(error, maxMessageLength) ?? "it threw a value that cannot be converted to a string";
}
