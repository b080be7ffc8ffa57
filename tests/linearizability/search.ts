/**
 * Searches for a linearization of one partition, that is, of the operations on one object. The algorithm is that of
 * Wing & Gong 1993 with the memoization of Lowe 2017, as in Porcupine.
 *
 * To "take" an operation is to append it to the linearization that is being built. A configuration is the set of
 * operations taken so far, together with the resulting state. An operation may be taken next if it was invoked before
 * the earliest return among the untaken operations. The search differs from Porcupine in two ways:
 *
 * - A read whose result matches the state is taken immediately, without branching. This loses no solution. Suppose that
 *   a valid linearization takes the read later. Moving the read to the current position keeps the linearization valid,
 *   because a read changes nothing and its real-time predecessors are already taken.
 * - An operation with an unknown outcome never returned. It may be taken at any time after its invocation, or never.
 *   Such an operation is called optional, and a completed operation is called required. The search succeeds once all
 *   required operations are taken. It skips an optional operation that would not change the state.
 *
 * @module
 */
import { OpenOperations, type Timing, VisitedConfigurations } from "./configurations.ts";

/**
 * The search's view of one partition. States and operations are small integers, so they are cheap to compare and
 * memoize for any model. Operation `i` is the i-th operation that the space was created with.
 *
 * The methods from `canMatter` onwards prune the search. An implementation can use its knowledge of the modeled object
 * for this, as `RegisterSpace` does. The generic implementation in `model.ts` prunes only reads and interchangeable
 * operations. Pruning may discard valid linearizations, but must leave at least one if any exists.
 */
export interface SearchSpace {
  /** The state before the first operation. */
  readonly initial: number;
  /** Whether the operation leaves every state unchanged. */
  isReadOnly(operation: number): boolean;
  /** Returns the possible states after the operation; empty if it cannot come next. */
  next(state: number, operation: number): readonly number[];

  /**
   * For an operation with an unknown outcome: whether any result could reveal that the operation took effect. If not,
   * the search skips the operation.
   */
  canMatter(operation: number): boolean;
  /**
   * Returns the operation's group. Operations in the same group ("twins") are interchangeable: from every state, they
   * lead to the same states.
   */
  twinGroup(operation: number): number;
  /** Called when the search adds the operation to its linearization. */
  take(operation: number): void;
  /** Called when the search backtracks and removes the last operation. */
  untake(operation: number): void;
  /**
   * Returns the canonical form of `state`. Several states may share a canonical form if no untaken operation can
   * distinguish them. The search then explores only one of these states.
   */
  settle(state: number): number;
  /**
   * Whether taking `operation` is a dead end, because some untaken operation could then never be taken. `before` and
   * `after` are the states before and after `operation`.
   */
  isHopeless(before: number, operation: number, after: number): boolean;
  /**
   * Whether the search can commit to a move, and skip all other moves from the state `before`. A move consists of
   * taking `operation` and then every read whose result matches the new state. `after` is the state at the end of the
   * move. Return true only if the move is at least as good as every alternative: if any alternative leads to a
   * linearization, this move does too.
   */
  isSureMove(before: number, operation: number, after: number): boolean;
}

/** Returns a group number for each key. Equal keys get the same number: `["a", "b", "a"]` gives `[0, 1, 0]`. */
export function groupEqual(keys: readonly string[]): Int32Array {
  const groups = new Map<string, number>();
  return Int32Array.from(keys, (key) => {
    const group = groups.get(key) ?? groups.size;
    groups.set(key, group);
    return group;
  });
}

/** Counts search steps, and decides when to give up. */
export interface StepCounter {
  /** Counts one configuration. Returns false to give up. */
  step(): boolean;
}

/** The result of a search. */
export type SearchResult =
  | {
    readonly kind: "found";
    /** The linearization: operations in the order in which they took effect. */
    readonly order: readonly number[];
  }
  | { readonly kind: "none" }
  | { readonly kind: "gaveUp" };

/** Searches for a linearization of the operations that `timing` and `space` describe. */
export function searchLinearization(timing: Timing, space: SearchSpace, counter: StepCounter): SearchResult {
  return new Search(timing, space).run(counter);
}

/**
 * A configuration on the current search path, with the candidates that remain to be tried from it. A candidate is an
 * operation that may be taken next, paired with a state that the operation can lead to.
 */
interface Frame {
  readonly state: number;
  /**
   * The length that the linearization had before the search took the operation that led to this frame. Backtracking
   * truncates the linearization to this length.
   */
  readonly mark: number;
  /**
   * The index at which this frame's candidates start in the search's candidate arrays. `nextCandidate` is the index of
   * the next candidate to try, and counts down to `firstCandidate`.
   */
  readonly firstCandidate: number;
  nextCandidate: number;
}

class Search {
  readonly #space: SearchSpace;
  readonly #open: OpenOperations;
  readonly #visited = new VisitedConfigurations();
  /** The linearization so far. */
  readonly #taken: number[] = [];
  readonly #frames: Frame[] = [];
  /**
   * The candidates of all frames on the path, as parallel arrays of operations and resulting states. The candidates of
   * a frame are tried from last to first.
   */
  readonly #candidateOperations: number[] = [];
  readonly #candidateStates: number[] = [];

  constructor(timing: Timing, space: SearchSpace) {
    this.#space = space;
    this.#open = new OpenOperations(timing);
  }

  run(counter: StepCounter): SearchResult {
    if (this.#enter(this.#space.initial, 0)) return this.#found();
    for (let frame = this.#frames.at(-1); frame !== undefined; frame = this.#frames.at(-1)) {
      if (frame.nextCandidate < frame.firstCandidate) {
        this.#leave(frame);
        continue;
      }
      if (!counter.step()) return { kind: "gaveUp" };
      if (this.#tryCandidate(frame, frame.nextCandidate--)) return this.#found();
    }
    return { kind: "none" };
  }

  #found(): SearchResult {
    return { kind: "found", order: [...this.#taken] };
  }

  /** Takes one candidate. Returns true if that completes the linearization. */
  #tryCandidate(frame: Frame, candidate: number): boolean {
    const operation = this.#candidateOperations[candidate] ?? 0;
    const mark = this.#taken.length;
    this.#take(operation);
    return this.#enter(this.#candidateStates[candidate] ?? 0, mark, frame, operation);
  }

  /**
   * Enters a configuration: takes the matching reads, and pushes a frame unless the configuration was already visited.
   * Returns true if all required operations are taken.
   */
  #enter(reached: number, mark: number, parent?: Frame, operation = -1): boolean {
    this.#takeReads(reached);
    if (this.#open.frontier === this.#open.requiredCount) return true;
    const state = this.#space.settle(reached);
    if (parent !== undefined && this.#space.isSureMove(parent.state, operation, state)) {
      parent.nextCandidate = parent.firstCandidate - 1;
    }
    if (!this.#visited.add(this.#open, state)) {
      this.#undoTo(mark);
      return false;
    }
    const firstCandidate = this.#candidatesEnd(parent);
    this.#collectCandidates(state);
    this.#frames.push({ state, mark, firstCandidate, nextCandidate: this.#candidateOperations.length - 1 });
    return false;
  }

  /** Returns the start index for a new frame's candidates, just after its parent's remaining candidates. */
  #candidatesEnd(parent: Frame | undefined): number {
    const end = parent === undefined ? 0 : parent.nextCandidate + 1;
    this.#candidateOperations.length = end;
    this.#candidateStates.length = end;
    return end;
  }

  #leave(frame: Frame): void {
    this.#frames.pop();
    this.#undoTo(frame.mark);
  }

  #take(operation: number): void {
    this.#open.take(operation);
    this.#space.take(operation);
    this.#taken.push(operation);
  }

  #undoTo(mark: number): void {
    while (this.#taken.length > mark) {
      const operation = this.#taken.pop() ?? 0;
      this.#space.untake(operation);
      this.#open.untake(operation);
    }
  }

  /**
   * Takes all reads that match `state`. One pass is enough, because taking a read can only enable operations that were
   * invoked later, and the pass has not reached those operations yet.
   */
  #takeReads(state: number): void {
    const open = this.#open;
    for (let operation = open.firstRequired(); operation >= 0;) {
      const taken = this.#space.isReadOnly(operation) && this.#space.next(state, operation).length > 0;
      if (taken) this.#take(operation);
      // A taken operation is no longer in the linked list, but still points to the next one, so the pass can go on.
      operation = open.after(operation);
    }
  }

  /**
   * Appends the candidates for a new frame to the candidate arrays. The arrays are read from last to first, so the
   * candidate to try first is appended last. Which candidate is tried first depends on the *frontier*: the untaken
   * operation with the earliest return time.
   *
   * If the frontier is a read, the search first tries the completed writes that produce the read's result. Next it
   * tries the other completed operations, in order of return. It tries operations with an unknown outcome last.
   *
   * If several twins may come next, only the twin that returns first is tried. This loses no solution: if a
   * linearization takes another twin here, swapping the two twins gives another valid linearization.
   */
  #collectCandidates(state: number): void {
    const groups = new Set<number>();
    const required = this.#untaken(this.#open.firstRequired()).sort((left, right) => left - right);
    const optional = this.#untaken(this.#open.firstOptional()).filter((operation) => this.#space.canMatter(operation));
    const candidates = [...required, ...optional].filter((operation) => this.#isFirstOfGroup(operation, groups))
      .reverse();
    const { frontier, requiredCount } = this.#open;
    const wantsRead = this.#space.isReadOnly(frontier);
    for (const isLastPass of wantsRead ? [false, true] : [false]) {
      for (const operation of candidates) {
        for (const after of this.#space.next(state, operation)) {
          const satisfies = wantsRead && operation < requiredCount && this.#space.next(after, frontier).length > 0;
          if (satisfies === isLastPass) this.#candidate(state, operation, after);
        }
      }
    }
  }

  /**
   * Returns the operations that may come next, starting at `first`. Reads are skipped, because all reads that match the
   * state are already taken.
   */
  #untaken(first: number): number[] {
    const operations: number[] = [];
    for (let operation = first; operation >= 0; operation = this.#open.after(operation)) {
      if (!this.#space.isReadOnly(operation)) operations.push(operation);
    }
    return operations;
  }

  #isFirstOfGroup(operation: number, groups: Set<number>): boolean {
    const group = this.#space.twinGroup(operation);
    if (groups.has(group)) return false;
    groups.add(group);
    return true;
  }

  #candidate(before: number, operation: number, after: number): void {
    // An optional operation is worth taking only if it changes the state.
    if (operation >= this.#open.requiredCount && this.#space.settle(after) === before) return;
    if (this.#space.isHopeless(before, operation, after)) return;
    this.#candidateOperations.push(operation);
    this.#candidateStates.push(after);
  }
}
