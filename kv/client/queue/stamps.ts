/**
 * The stamps that order queued jobs: microseconds since the Unix epoch, by the client's clock.
 *
 * Jobs without a delay use a hybrid logical clock (Kulkarni et al. 2014): adds read the last stamp of the lane, and
 * the client's later stamps are greater. A job from a clock that is ahead is therefore not overtaken for ever.
 *
 * @module
 */
import { placeOf } from "./keys.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** If the clock is set back by more microseconds than this, delays count from its new time. */
const maxLeadUs = 1_000_000;

/** The stamps of one client, for all its queues. */
export class Stamps {
  static readonly #byClient = new WeakMap<object, Stamps>();
  readonly #clock: Clock;
  #nowUs = 0;
  #lastReady = 0;

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** All handles of a client share their stamps, because a program may call `queue()` for each job. */
  static of(client: { readonly clock: Clock }): Stamps {
    const stamps = this.#byClient.get(client) ?? new Stamps(client.clock);
    this.#byClient.set(client, stamps);
    return stamps;
  }

  /** Returns the place of a job that is due in `delayMs`. It follows this client's earlier jobs with that delay. */
  nextPlace(delayMs: number): string {
    const wallUs = 1000 * Math.max(0, Math.floor(this.#clock.wallMs()));
    const wasSetBack = this.#nowUs - wallUs > maxLeadUs;
    this.#nowUs = wasSetBack ? wallUs : Math.max(wallUs, this.#nowUs + 1);
    if (delayMs > 0) return placeOf("later", this.#nowUs + 1000 * Math.ceil(delayMs));
    this.#lastReady = Math.max(this.#nowUs, this.#lastReady + 1);
    return placeOf("ready", this.#lastReady);
  }

  /** Records the stamp of a job without a delay. */
  observe(stamp: number): void {
    this.#lastReady = Math.max(this.#lastReady, stamp);
  }
}
