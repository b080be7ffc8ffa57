/**
 * What the log tells a state machine besides its commands: cluster time, the cluster version, and the events of a
 * cluster's life. A running node and an offline replay (`admin/replay.ts`) must report them alike.
 *
 * @module
 */
import type { Entry } from "../../core/types.ts";
import { rulesOf } from "../../legacy/versions.ts";
import type { StateMachine } from "./state_machine.ts";

type Listener = Pick<StateMachine<never, unknown>, "bootstrapped" | "recovered" | "timeStepped" | "usesVersion">;

/** Tracks cluster time and the cluster version along the log, and notifies a machine. */
export class Timeline {
  /** The entry at which the machine last converted its state, or the first one after such a restore; otherwise 0. */
  convertedAt = 0;
  #isConverted = false;
  readonly #machine: Listener;
  #clusterTimeMs = 0;
  /** The cluster version in the last configuration entry. */
  #rules = rulesOf();

  /** Starts before the first entry. */
  constructor(machine: Listener) {
    this.#machine = machine;
  }

  /** The latest timestamp of any entry so far, in milliseconds since the Unix epoch; 0 if there is none. */
  get clusterTimeMs(): number {
    return this.#clusterTimeMs;
  }

  /** Advances to the next entry. Call it before the entry's command is applied. */
  enter(entry: Entry): void {
    if (entry.clusterTimeMs > this.#clusterTimeMs) this.#advanceTime(entry);
    if (entry.kind === "configuration") {
      this.#useVersion(entry.configuration.version);
      if (entry.isRecovery) this.#machine.recovered?.(this.#clusterTimeMs, entry.recoveredAtMs);
    }
    if (this.#isConverted) this.convertedAt = entry.index;
    this.#isConverted = false;
  }

  /** Continues from a snapshot that the machine has restored. */
  restored(clusterTimeMs: number, clusterVersion: number): void {
    this.#clusterTimeMs = clusterTimeMs;
    this.#useVersion(clusterVersion);
  }

  #advanceTime({ clusterTimeMs, elapsedMs = Infinity }: Entry): void {
    // The bootstrap configuration entry has no timestamp, but every command has one. So the first timestamp in the log
    // comes no later than the first command, which makes it the right moment to call `bootstrapped`.
    const isFirst = this.#clusterTimeMs === 0;
    const measuredMs = this.#clusterTimeMs + elapsedMs;
    if (!isFirst && measuredMs < clusterTimeMs) this.#machine.timeStepped?.(measuredMs, clusterTimeMs);
    this.#clusterTimeMs = clusterTimeMs;
    if (isFirst && this.#rules.startsByClock) this.#machine.bootstrapped?.(clusterTimeMs);
  }

  #useVersion(clusterVersion: number): void {
    this.#rules = rulesOf(clusterVersion);
    if (this.#machine.usesVersion?.(clusterVersion, this.#clusterTimeMs) === true) this.#isConverted = true;
  }
}
