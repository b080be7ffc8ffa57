/**
 * Implements `follow()`, which yields the current value of a part of the state, and a new value whenever that part
 * changes. `viewers.ts` computes the values.
 *
 * - The first value reflects every command that was acknowledged before `follow()` was called. Likewise, the first
 *   value after an outage reflects every command that was acknowledged before or during the outage.
 * - An outage (a loss of contact with the cluster) is never silent: either the iteration ends with an error, or
 *   `onStale` is called once.
 * - Each call of `onStale` is followed by a value, even an unchanged one, unless the iteration ends first.
 *
 * @module
 */
import { callListener } from "../../common/monitoring/events.ts";
import { NotDoneError } from "../../node/pending/errors.ts";
import { isOutage } from "../../rsm/service/client/contracts/call_error.ts";
import { OutdatedProgramError, StateError } from "../state/copy.ts";
import { type Selector, Viewer, type Viewers } from "./viewers.ts";
import { OptionsCheck } from "../../common/arguments.ts";
import { invalidCall } from "../../rsm/service/client/contracts/options.ts";

/** Options of `follow`. */
export interface FollowOptions {
  /** Ends the iteration. */
  readonly signal?: AbortSignal | undefined;
  /**
   * If this callback is set, the iteration continues after an outage of the cluster. The callback is called once per
   * outage, with the error that would otherwise end the iteration. When the cluster is back, the iterator yields the
   * current answer, even if the answer has not changed. On a node whose program is older than the state, the outage lasts.
   */
  readonly onStale?: ((error: Error) => void) | undefined;
}

const followCheck = new OptionsCheck<FollowOptions>(invalidCall, { signal: "signal", onStale: "unchecked" });

/** The pause between attempts to catch up during an outage, in milliseconds. */
const retryMs = 250;

/** The async iterator that `follow` returns. */
export class Follow<Answer> implements AsyncIterableIterator<Answer, undefined>, AsyncDisposable {
  readonly #viewers: Viewers;
  readonly #viewer: Viewer;
  readonly #onStale: FollowOptions["onStale"];
  /** Resolves when the state can be read. */
  #ready: Promise<void>;
  /** Settles when the latest call of {@link next} has finished, so that calls run one at a time. */
  #queue: Promise<unknown> = Promise.resolve();

  /**
   * Created by `follow`.
   *
   * @internal
   */
  constructor(viewers: Viewers, selector: Selector, options: FollowOptions = {}) {
    followCheck.assert("follow()", options, { selector: [selector, "function"] });
    const { signal, onStale } = options;
    if (onStale !== undefined && typeof onStale !== "function") {
      throw new StateError("Cannot follow the state: `onStale` must be a function");
    }
    this.#viewers = viewers;
    this.#onStale = onStale;
    const viewer = new Viewer(selector);
    this.#viewer = viewer;
    const end = (): void => viewers.end(viewer);
    signal?.addEventListener("abort", end);
    viewer.ended.signal.addEventListener("abort", () => signal?.removeEventListener("abort", end));
    if (signal?.aborted) end();
    this.#ready = viewers.catchUp(viewer, 0);
    // Avoid an unhandled rejection. The first call of `next` handles the failure.
    this.#ready.catch(() => {});
  }

  /**
   * Returns the next answer. Rejects if the read function throws, or if the cluster cannot be reached and there is no
   * `onStale`. A rejection ends the iteration.
   */
  next(): Promise<IteratorResult<Answer, undefined>> {
    const result = this.#queue.then(() => this.#next());
    // Drop the answer here, so that `#queue` does not prevent its garbage collection.
    this.#queue = result.then(() => {}, () => this.#viewers.end(this.#viewer));
    return result;
  }

  async #next(): Promise<IteratorResult<Answer, undefined>> {
    const viewers = this.#viewers;
    const viewer = this.#viewer;
    const onStale = this.#onStale;
    for (let isStale = false;; isStale = true) {
      const outcome = await this.#ready.then(
        () => viewers.next(viewer),
        (error: unknown) => ({ kind: "lost", error } as const),
      );
      if (outcome.kind === "ended" || viewer.isEnded) return { done: true, value: undefined };
      if (outcome.kind === "value") return { done: false, value: outcome.value as Answer };
      const { kind, error } = outcome;
      const isSelectorError = kind === "threw" && !(error instanceof OutdatedProgramError);
      if (isSelectorError || onStale === undefined || !isTemporary(error)) throw error;
      if (!isStale) callListener("onStale", () => onStale(error), () => `follow() is stale: ${error.message}`);
      this.#ready = viewers.catchUp(viewer, retryMs);
    }
  }

  /** Ends the iteration, even while a call of {@link next} is pending. */
  return(): Promise<IteratorResult<Answer, undefined>> {
    this.#viewers.end(this.#viewer);
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Returns this iterator. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Ends the iteration. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

/** Whether an error may go away by itself. A missing access token or a stopped node is a permanent error. */
function isTemporary(error: unknown): error is Error {
  if (error instanceof NotDoneError) return error.reason !== "stopped";
  return error instanceof OutdatedProgramError || isOutage(error);
}
