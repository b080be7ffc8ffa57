/**
 * Computes the values for all `follow()` iterators of a node or client. Such an iterator is called a *viewer* here. Its
 * selector is a function that computes an *answer* from the state. If the answer differs from the previous answer, the
 * iterator yields it as its next *value*. A *watch* is one wait for the next change of the state.
 *
 * - A viewer misses no change. While it waits for a value, it is in one of three situations: it is queued for a run of
 *   its selector, it is being served from that queue, or it belongs to a watch. The watch is started before the
 *   selector runs, so it detects every change that the selector did not see.
 * - A viewer never gets an answer that was computed before the viewer was queued. So its values never go back in time.
 * - Queued viewers with the same selector function share one evaluation. Each gets its own copy of the answer.
 * - The work yields to the event loop every few milliseconds. A single evaluation cannot be interrupted.
 * - Nothing here refers to a viewer that has ended. If the application stops iterating without ending the viewer, the
 *   viewer is released at the next change.
 *
 * @module
 */
import { type Clock, sleep } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { encodeCopy, textOfBytes } from "../state/codec.ts";
import { copyPlain, type LargeCollection, withPrototypes } from "../state/copy.ts";

const thresholds = defineThresholds("viewers", {
  /**
   * Maximum number of viewers to serve before yielding to the event loop. Each value runs the body of a `for await`
   * loop in the application, so this also limits how many loop bodies run in a row.
   */
  sliceViewers: { normal: 128, tiny: 1 },
});

/** After serving viewers for this many milliseconds, the work yields to the event loop. */
const sliceMs = 4;

/** Selects a part of the state. */
export type Selector = (state: never) => unknown;

/** Stands for the answer while the state is being replaced. Viewers then wait for the next change. */
export const noAnswer: unique symbol = Symbol("noAnswer");

/** The state that viewers follow. */
export interface Followed {
  readonly clock: Clock;
  /** Aborted when the node or client is closed. */
  readonly closed: AbortSignal;
  /** Resolves when {@link read} sees everything that was acknowledged before the call. */
  readonly catchUp: (signal: AbortSignal) => Promise<void>;
  /** Returns a copy of a selector's current answer, or {@link noAnswer}. */
  readonly read: (selector: Selector) => unknown;
  /**
   * Resolves when the state has changed since the call. Rejects if `signal` is aborted. Also rejects if this process
   * has lost contact with the cluster, because the state may then be out of date. Calls never overlap.
   */
  readonly nextChange: (signal: AbortSignal) => Promise<void>;
}

/** The selector has thrown, or contact with the cluster is lost. */
interface Failure {
  readonly kind: "threw" | "lost";
  readonly error: unknown;
}

type Outcome = { readonly kind: "value"; readonly value: unknown } | { readonly kind: "ended" } | Failure;

/** The progress of one iterator. Only {@link Viewers} changes it. */
export class Viewer {
  readonly selector: Selector;
  readonly ended: AbortController = new AbortController();
  /**
   * A string that identifies the last value (its *fingerprint*); null if the next answer must be yielded even if it is
   * unchanged.
   */
  last: string | null = null;
  /** The watch that was active when the selector last ran. */
  watch: Watch | null = null;
  /** Set while the viewer waits for a value. */
  settle: ((outcome: Outcome) => void) | null = null;

  constructor(selector: Selector) {
    this.selector = selector;
  }

  get isEnded(): boolean {
    return this.ended.signal.aborted;
  }
}

/** One wait for the next change, shared by the viewers that have seen the current state. */
interface Watch {
  readonly viewers: Set<Viewer>;
  readonly controller: AbortController;
  failure: Failure | null;
}

/** An answer, and a string that identifies it. */
interface Evaluation {
  readonly kind: "answer";
  readonly answer: unknown;
  readonly fingerprint: string;
}

/** See the module's description. */
export class Viewers {
  readonly #followed: Followed;
  /** The viewers that are catching up or waiting for a value. */
  readonly #active = new Set<Viewer>();
  /** The viewers whose selector must run, oldest first. */
  readonly #queue = new Map<Selector, Set<Viewer>>();
  #watch: Watch | null = null;
  #isServing = false;
  /**
   * The work done since {@link #serve} last yielded to the event loop. It is counted across calls of {@link #serve},
   * because several calls may run in one turn of the event loop.
   */
  #slice = { viewers: 0, ms: 0 };

  constructor(followed: Followed) {
    this.#followed = followed;
    followed.closed.addEventListener("abort", () => {
      for (const viewer of [...this.#active, ...this.#watch?.viewers ?? []]) this.end(viewer);
    });
  }

  /**
   * Waits for `delayMs`, and then until the state is up to date. The viewer's next answer is yielded even if it is
   * unchanged.
   */
  async catchUp(viewer: Viewer, delayMs: number): Promise<void> {
    if (!this.#activate(viewer)) return;
    viewer.last = null;
    viewer.watch = null;
    try {
      if (delayMs > 0) await sleep(this.#followed.clock, delayMs, viewer.ended.signal);
      await this.#followed.catchUp(viewer.ended.signal);
    } finally {
      this.#active.delete(viewer);
    }
  }

  /** Resolves when the viewer's answer differs from its last value. Calls for one viewer must not overlap. */
  next(viewer: Viewer): Promise<Outcome> {
    if (!this.#activate(viewer)) return Promise.resolve({ kind: "ended" });
    return new Promise((resolve) => {
      viewer.settle = resolve;
      this.#advance(viewer);
    });
  }

  /** Ends a viewer and releases it. */
  end(viewer: Viewer): void {
    const group = this.#queue.get(viewer.selector);
    if (group?.delete(viewer) && group.size === 0) this.#queue.delete(viewer.selector);
    viewer.watch?.viewers.delete(viewer);
    viewer.last = null;
    viewer.watch = null;
    this.#settle(viewer, { kind: "ended" });
    viewer.ended.abort();
    this.#stopIfUnused();
  }

  #activate(viewer: Viewer): boolean {
    if (this.#followed.closed.aborted) this.end(viewer);
    if (!viewer.isEnded) this.#active.add(viewer);
    return !viewer.isEnded;
  }

  #settle(viewer: Viewer, outcome: Outcome): void {
    this.#active.delete(viewer);
    viewer.settle?.(outcome);
    viewer.settle = null;
  }

  /** Queues a waiting viewer, unless it has seen the current state. */
  #advance(viewer: Viewer): void {
    const { watch, selector, settle } = viewer;
    const isCurrent = watch !== null && watch === this.#watch;
    if (settle === null || isCurrent) return;
    if (watch?.failure) return this.#settle(viewer, watch.failure);
    this.#queue.set(selector, (this.#queue.get(selector) ?? new Set<Viewer>()).add(viewer));
    if (this.#isServing) return;
    this.#isServing = true;
    // Serve in a microtask, so that viewers that arrive together are all queued first and can share an evaluation.
    queueMicrotask(() => void this.#serve());
  }

  async #serve(): Promise<void> {
    const { clock } = this.#followed;
    // A group is the set of queued viewers with the same selector. The loop also visits groups that are queued while it
    // runs.
    for (const [selector, group] of this.#queue) {
      this.#queue.delete(selector);
      let sinceMs = clock.monotonicMs();
      this.#watch ??= this.#startWatch();
      const watch = this.#watch;
      const evaluation = this.#evaluate(selector);
      for (const viewer of group) {
        group.delete(viewer);
        if (!viewer.isEnded) this.#deliver(viewer, watch, evaluation, group.size === 0);
        // Let the application handle the value now, so that the time it takes counts towards `sliceMs`, too.
        await undefined;
        this.#slice.ms += clock.monotonicMs() - sinceMs;
        this.#slice.viewers++;
        if (this.#slice.viewers >= thresholds.sliceViewers || this.#slice.ms >= sliceMs) {
          await sleep(clock, 0);
          this.#slice = { viewers: 0, ms: 0 };
        }
        sinceMs = clock.monotonicMs();
      }
    }
    this.#isServing = false;
    this.#stopIfUnused();
  }

  /**
   * Runs a selector. In the fingerprint, ReplicatedMaps are represented by their digests, which collide with a
   * probability of 2^-32.
   */
  #evaluate(selector: Selector): Evaluation | Failure {
    try {
      const answer = this.#followed.read(selector);
      if (answer === noAnswer) return { kind: "answer", answer, fingerprint: "" };
      const maps: LargeCollection[] = [];
      const fingerprint = `${textOfBytes(encodeCopy(answer, maps))} ${maps.map(({ digest }) => digest).join()}`;
      return { kind: "answer", answer, fingerprint };
    } catch (error) {
      return { kind: "threw", error };
    }
  }

  /**
   * Passes an evaluation to one viewer. If several viewers share the evaluation, the last viewer gets the original
   * answer, and the others get copies.
   */
  #deliver(viewer: Viewer, watch: Watch, evaluation: Evaluation | Failure, isLast: boolean): void {
    if (evaluation.kind !== "answer") return this.#settle(viewer, evaluation);
    const { answer, fingerprint } = evaluation;
    viewer.watch = watch;
    if (watch === this.#watch) watch.viewers.add(viewer);
    if (answer === noAnswer || fingerprint === viewer.last) return this.#advance(viewer);
    viewer.last = fingerprint;
    this.#settle(viewer, { kind: "value", value: withPrototypes(isLast ? answer : copyPlain(answer, "answer")) });
  }

  #startWatch(): Watch {
    const watch: Watch = { viewers: new Set(), controller: new AbortController(), failure: null };
    const finish = (failure: Failure | null): void => {
      if (this.#watch === watch) this.#watch = null;
      watch.failure = failure;
      for (const viewer of watch.viewers) this.#advance(viewer);
      watch.viewers.clear();
    };
    this.#followed.nextChange(watch.controller.signal).then(
      () => finish(null),
      (error) => finish({ kind: "lost", error }),
    );
    return watch;
  }

  /** Aborts the watch if it has no viewers, because its timer or long poll would keep the process alive. */
  #stopIfUnused(): void {
    if (this.#isServing || this.#watch === null || this.#watch.viewers.size > 0) return;
    this.#watch.controller.abort();
    this.#watch = null;
  }
}
