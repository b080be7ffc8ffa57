/**
 * One run of a simulated process. All its events (timers, received bytes, disk completions) pass through
 * {@link Incarnation.deliver}, so a killed process stops immediately, and a paused process (as with SIGSTOP) receives
 * no events until it is resumed.
 *
 * @module
 */
import type { Timer } from "../common/ports/clock.ts";
import { type CostModel, Processor } from "./processor.ts";
import type { Scheduler } from "./scheduler.ts";

/** The state of a process. */
export type LifeState = "running" | "paused" | "dead";

/** One run of a process, from start to exit. */
export class Incarnation {
  /** The process name and the number of this run, such as `n1#2`. */
  readonly label: string;
  /** The process id; unique within a simulation. */
  readonly processId: number;
  readonly #scheduler: Scheduler;
  /** Null if work takes no time. */
  readonly #processor: Processor | null;
  #state: LifeState = "running";
  #held: (() => void)[] = [];
  /** The time between two polls of the sockets, in milliseconds; 0 if they are read at once. */
  #pollIntervalMs = 0;
  /** The network events that wait for the next poll. */
  readonly #unpolled: (() => void)[] = [];
  #pollTimer: Timer | null = null;
  readonly #onKill: ((reason: KillReason) => void)[] = [];

  /** Starts a run. Without `cost`, work takes no time. */
  constructor(scheduler: Scheduler, label: string, processId: number, cost?: CostModel) {
    this.#scheduler = scheduler;
    this.#processor = cost === undefined ? null : new Processor(scheduler, label, cost);
    this.label = label;
    this.processId = processId;
  }

  /** The current state. */
  get state(): LifeState {
    return this.#state;
  }

  /**
   * False once the process has been killed. From then on, simulated devices must ignore calls from the process, and
   * must never complete those calls.
   */
  get isAlive(): boolean {
    return this.#state !== "dead";
  }

  /** The units of work done so far; 0 without a cost model. */
  get workUnits(): number {
    return this.#processor?.units ?? 0;
  }

  /** How far the work of its current turn has taken the process ahead of virtual time, in milliseconds. */
  get aheadMs(): number {
    return this.#processor?.aheadMs ?? 0;
  }

  /** Runs `callback` now, defers it while the process is busy or paused, or drops it if the process is dead. */
  deliver(callback: () => void): void {
    if (this.#processor === null) this.#dispatch(callback);
    else this.#processor.run(() => this.#dispatch(callback));
  }

  #dispatch(callback: () => void): void {
    if (this.#state === "running") callback();
    else if (this.#state === "paused") this.#held.push(callback);
  }

  /**
   * Like {@link deliver}, for an event that the process notices only when it polls its sockets.
   *
   * @internal
   */
  deliverAfterPoll(callback: () => void): void {
    if (this.#pollTimer === null) this.deliver(callback);
    else this.#unpolled.push(callback);
  }

  /**
   * See `SimulatedProcess.starve`.
   *
   * @internal
   */
  starve(pollIntervalMs: number): void {
    this.#pollIntervalMs = pollIntervalMs;
    this.#pollTimer?.cancel();
    this.#poll();
  }

  #poll(): void {
    const isStarved = this.#pollIntervalMs > 0 && this.isAlive;
    this.#pollTimer = isStarved ? this.#scheduler.after(this.#pollIntervalMs, () => this.#poll()) : null;
    for (const callback of this.#unpolled.splice(0)) this.deliver(callback);
  }

  /** Defers all events from now on. */
  pause(): void {
    if (this.#state === "running") this.#state = "paused";
  }

  /**
   * Delivers the deferred events in order, each as a separate scheduler event, without advancing the simulated time.
   */
  resume(): void {
    if (this.#state !== "paused") return;
    this.#state = "running";
    const held = this.#held;
    this.#held = [];
    for (const callback of held) this.#scheduler.after(0, () => this.deliver(callback));
  }

  /** Terminates the run. Drops deferred events and calls the {@link onKill} callbacks. */
  kill(reason: KillReason): void {
    if (this.#state === "dead") return;
    this.#state = "dead";
    this.#held = [];
    for (const callback of this.#onKill) callback(reason);
    this.#onKill.length = 0;
  }

  /**
   * Registers a callback to be called when the process is killed. Simulated devices use this method to release their
   * resources.
   */
  onKill(callback: (reason: KillReason) => void): void {
    this.#onKill.push(callback);
  }

  /**
   * Returns a promise that settles through {@link deliver}, so it never settles after the process has died. If the
   * process is already dead, `start` is not called and the promise stays pending.
   */
  promise<T>(start: (resolve: (value: T) => void, reject: (error: unknown) => void) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      if (!this.isAlive) return;
      start((value) => this.deliver(() => resolve(value)), (error) => this.deliver(() => reject(error)));
    });
  }
}

/**
 * How a process is killed. `process` is like SIGKILL: the operating system closes the connections and keeps the dirty
 * pages. `power` is a power failure: connections stay open at the remote end, and unsynced changes may be lost.
 */
export type KillReason = "process" | "power";
