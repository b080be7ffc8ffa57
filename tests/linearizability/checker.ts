/**
 * The linearizability checker tries to assign each call an instant between its invocation and its return. Executing the
 * calls one at a time, in the order of those instants, must give the recorded results. If such an assignment exists,
 * the history is linearizable (Herlihy & Wing 1990).
 *
 * The history is split into *partitions*, by default one per key, and each partition is searched separately. A
 * *configuration* of the search is the set of calls linearized so far plus the resulting state of the object. A *step*
 * tries one configuration.
 *
 * @module
 */
import type { History, Operation } from "./history.ts";
import { lockSpecification } from "./lock_model.ts";
import { keyOf, type Specification } from "./model.ts";
import { registerSpecification } from "./register_model.ts";
import { searchLinearization, type SearchResult, type StepCounter } from "./search.ts";
import { storeVersionedSpecification, versionedSpecification } from "./versioned_model.ts";

/** The specification to check against, and the limits of the search. */
export interface CheckOptions {
  /**
   * The sequential specification. By default it is chosen separately for each key, based on the functions that were
   * called on that key; see {@linkcode chooseSpecification}.
   */
  readonly specification?: Specification;
  /**
   * Maximum number of configurations to try per partition before giving up. The default is 5,000,000. Trying that many
   * takes 2 to 5 s and uses up to about 300 MB.
   *
   * If every write has a unique value, the search seldom needs more than a few steps per call. If many clients write
   * the same few values to one key, or delete that key frequently, the number of configurations grows exponentially.
   */
  readonly maxSteps?: number;
  /** Time limit for the whole check, in milliseconds. Default: no limit. */
  readonly maxMilliseconds?: number;
  /** The clock for `maxMilliseconds`. Default: `performance.now`. */
  readonly nowMilliseconds?: () => number;
}

/** The result of a check. `steps` counts the configurations tried, and is deterministic for a given history. */
export type Verdict = Linearizable | NotLinearizable | Undecided;

/** The history is correct. */
export interface Linearizable {
  /** The discriminant. */
  readonly kind: "linearizable";
  /** A linearization of the calls that took effect, across all keys. */
  readonly order: readonly Operation[];
  /** Number of configurations tried. */
  readonly steps: number;
}

/** The history is incorrect: no order of its calls explains their results. */
export interface NotLinearizable {
  /** The discriminant. */
  readonly kind: "notLinearizable";
  /** The partition (the key, as JSON) that is not linearizable. Other partitions may not have been checked. */
  readonly partition: string;
  /** The name of the specification that the partition was checked against. */
  readonly specification: string;
  /**
   * The first call whose result cannot be explained: the history is linearizable until just before this call returns.
   */
  readonly offending: Operation;
  /** A linearization of the longest correct prefix of this partition's history. */
  readonly longestPartial: readonly Operation[];
  /** The object's state after `longestPartial`. */
  readonly stateAfterPartial: string;
  /** A human-readable description of the verdict. */
  readonly explanation: string;
  /** Number of configurations tried. */
  readonly steps: number;
}

/** The search budget ran out. The history may still be incorrect, so a test must treat this verdict as a failure. */
export interface Undecided {
  /** The discriminant. */
  readonly kind: "undecided";
  /** The first partition that was not decided. */
  readonly partition: string;
  /** Which budget ran out. */
  readonly reason: "maxSteps" | "maxMilliseconds";
  /** A human-readable description of the verdict. */
  readonly explanation: string;
  /** Number of configurations tried. */
  readonly steps: number;
}

/**
 * Checks a history, one partition at a time. Failed calls are ignored; a call with an unknown outcome may have taken
 * effect at any time after its invocation, or never. Throws {@linkcode ModelError} if the history does not fit the
 * specification.
 *
 * @example
 * ```ts
 * import { checkLinearizability, parseHistory } from "./mod.ts";
 *
 * const verdict = checkLinearizability(parseHistory(
 *   '{"process":0,"type":"invoke","f":"put","key":"color","value":"blue","time":1}\n' +
 *     '{"process":0,"type":"ok","f":"put","key":"color","value":null,"time":2}\n' +
 *     '{"process":1,"type":"invoke","f":"get","key":"color","value":null,"time":3}\n' +
 *     '{"process":1,"type":"ok","f":"get","key":"color","value":"red","time":4}\n',
 * ));
 * if (verdict.kind !== "linearizable") console.log(verdict.explanation);
 * ```
 */
export function checkLinearizability(history: History, options: CheckOptions = {}): Verdict {
  const budget = new Budget(options);
  let undecided: Undecided | undefined;
  const orders: (readonly Operation[])[] = [];
  for (const [partition, operations] of partitionOperations(history.operations, options.specification)) {
    const specification = options.specification ?? chooseSpecification(operations, history.operations);
    // A call that failed had no effect, so there is nothing to explain.
    const part = new Partition(partition, specification, operations.filter((operation) => operation.status !== "fail"));
    budget.startPartition();
    const result = part.search(part.operations, budget);
    if (result.kind === "none") return explain(part, budget);
    if (result.kind === "gaveUp") undecided ??= giveUp(partition, budget);
    else orders.push(result.order);
  }
  if (undecided !== undefined) return { ...undecided, steps: budget.steps };
  return { kind: "linearizable", order: mergeOrders(orders), steps: budget.steps };
}

/**
 * Chooses the specification for the calls on one key. The key is treated as a lock if the calls include acquire, renew
 * or release, as a versioned register if they use versions, and as a plain register otherwise. `all` holds the calls on
 * all keys. If `all` contains a delete, a new key of a versioned register may start at any version instead of at 1,
 * because the store never reuses the versions of a deleted key.
 */
export function chooseSpecification(operations: readonly Operation[], all = operations): Specification {
  const functions = new Set(operations.map((operation) => operation.f));
  if (["acquire", "renew", "release"].some((name) => functions.has(name))) return lockSpecification();
  if (functions.has("putIfVersion") || functions.has("getWithVersion")) {
    return all.some(({ f }) => f === "delete") ? storeVersionedSpecification : versionedSpecification;
  }
  return registerSpecification;
}

/** Counts steps against the limits. */
class Budget implements StepCounter {
  steps = 0;
  /** The limit that was reached, if any. */
  exceeded: "maxSteps" | "maxMilliseconds" | undefined;
  readonly maxSteps: number;
  readonly #maxMilliseconds: number;
  readonly #nowMilliseconds: () => number;
  readonly #startMilliseconds: number;
  #partitionStart = 0;

  constructor(options: CheckOptions) {
    this.maxSteps = options.maxSteps ?? 5_000_000;
    this.#maxMilliseconds = options.maxMilliseconds ?? Infinity;
    this.#nowMilliseconds = options.nowMilliseconds ?? ((): number => performance.now());
    this.#startMilliseconds = this.#maxMilliseconds === Infinity ? 0 : this.#nowMilliseconds();
  }

  startPartition(): void {
    this.#partitionStart = this.steps;
    this.exceeded = undefined;
  }

  step(): boolean {
    if (this.steps - this.#partitionStart >= this.maxSteps) this.exceeded = "maxSteps";
    // Read the clock only every 256 steps, because reading it costs more than a step does.
    else if (this.#maxMilliseconds !== Infinity && this.steps % 256 === 0 && this.#isLate()) {
      this.exceeded = "maxMilliseconds";
    }
    if (this.exceeded !== undefined) return false;
    this.steps++;
    return true;
  }

  #isLate(): boolean {
    return this.#nowMilliseconds() - this.#startMilliseconds > this.#maxMilliseconds;
  }
}

/** One partition of a history. */
class Partition {
  /**
   * The partition's operations, except those that failed. Completed operations come first, in order of return.
   * Operations with an unknown outcome follow, in order of invocation.
   */
  readonly operations: readonly Operation[];
  readonly #byIndex: ReadonlyMap<number, Operation>;

  constructor(readonly name: string, readonly specification: Specification, operations: readonly Operation[]) {
    this.operations = inSearchOrder(operations);
    this.#byIndex = new Map(operations.map((operation) => [operation.index, operation]));
  }

  /**
   * Searches for a linearization of `operations`, a subset of this partition that is sorted like
   * {@linkcode Partition.operations}.
   */
  search(operations: readonly Operation[], budget: Budget): PartResult {
    const space = this.specification.spaceFor(operations);
    const timing = {
      callPositions: operations.map((operation) => operation.invokeLine),
      returnPositions: operations.map((operation) => operation.returnLine),
    };
    const result: SearchResult = searchLinearization(timing, space, budget);
    if (result.kind !== "found") return result;
    const searched = result.order.flatMap((operation) => operations[operation] ?? []);
    const order = searched.flatMap((operation) => this.#byIndex.get(operation.index) ?? []);
    return { kind: "found", order, searched };
  }

  /**
   * Returns a prefix of this partition's history. The prefix contains the first `returns` return events, and ends just
   * before the next return event. Calls that are still open at that point get an unknown outcome.
   */
  prefix(returns: number): readonly Operation[] {
    const next = this.operations[returns];
    const end = next === undefined ? Infinity : next.returnLine;
    return inSearchOrder(
      this.operations.filter((operation) => operation.invokeLine < end).map((operation): Operation =>
        operation.returnLine < end ? operation : {
          ...operation,
          status: "unknown",
          result: null,
          returnLine: Infinity,
          returnTimeNanoseconds: Infinity,
        }
      ),
    );
  }
}

/** The result of searching a partition. */
type PartResult =
  | {
    readonly kind: "found";
    /** The linearization, with the operations as they were recorded. */
    readonly order: readonly Operation[];
    /**
     * The linearization, with the operations as the search saw them. If only a prefix of the history was searched,
     * results that arrived after the prefix are missing.
     */
    readonly searched: readonly Operation[];
  }
  | { readonly kind: "none" }
  | { readonly kind: "gaveUp" };

function inSearchOrder(operations: readonly Operation[]): readonly Operation[] {
  // Operations with an unknown outcome are compared by invocation, because subtracting their return lines (Infinity -
  // Infinity) would give NaN.
  return [...operations].sort((left, right) =>
    left.returnLine === right.returnLine ? left.invokeLine - right.invokeLine : left.returnLine - right.returnLine
  );
}

function partitionOperations(
  operations: readonly Operation[],
  specification: Specification | undefined,
): Map<string, Operation[]> {
  const partitions = new Map<string, Operation[]>();
  for (const operation of operations) {
    const partition = specification?.partitionKey(operation) ?? keyOf(operation);
    const members = partitions.get(partition);
    if (members === undefined) partitions.set(partition, [operation]);
    else members.push(operation);
  }
  return partitions;
}

/**
 * Locates the failure in a partition that is not linearizable. Every prefix of a linearizable history is linearizable,
 * so bisection finds the first return that cannot be explained.
 */
function explain(part: Partition, budget: Budget): NotLinearizable {
  const total = part.operations.filter((operation) => operation.returnLine !== Infinity).length;
  let correct = 0;
  let wrong = total;
  let best: PartResult = part.search(part.prefix(0), budget);
  while (wrong - correct > 1) {
    const middle = (correct + wrong) >>> 1;
    budget.startPartition();
    const result = part.search(part.prefix(middle), budget);
    if (result.kind === "found") {
      correct = middle;
      best = result;
    } else if (result.kind === "none") wrong = middle;
    // The budget ran out. The verdict is still valid, but the location of the failure is approximate.
    else break;
  }
  const offending = part.operations[wrong - 1];
  if (offending === undefined) throw new RangeError("Cannot explain: an empty history is linearizable");
  const longestPartial = best.kind === "found" ? best.order : [];
  const stateAfterPartial = best.kind === "found" ? part.specification.describeStateAfter(best.searched) : "unknown";
  return {
    kind: "notLinearizable",
    partition: part.name,
    specification: part.specification.name,
    offending,
    longestPartial,
    stateAfterPartial,
    explanation:
      `Key ${part.name} is not linearizable as a ${part.specification.name}: no order of its calls explains ` +
      `${
        shorten(part.specification.describe(offending), 300)
      } by process ${offending.process} (lines ${offending.invokeLine} to ` +
      `${offending.returnLine}). The first ${correct} results ${wrong - correct > 1 ? "(at least) " : ""}can be ` +
      `explained by an order of ${longestPartial.length} calls, ending in state ${shorten(stateAfterPartial, 300)}.`,
    steps: budget.steps,
  };
}

function giveUp(partition: string, budget: Budget): Undecided {
  const reason = budget.exceeded ?? "maxSteps";
  return {
    kind: "undecided",
    partition,
    reason,
    explanation: `Key ${partition} was not decided: the limit ${reason} was reached after ${budget.steps} steps. ` +
      `This is not a pass; raise ${reason}, or record histories that are shorter or have fewer concurrent calls.`,
    steps: budget.steps,
  };
}

/**
 * Merges the linearizations of all partitions, by assigning an instant to each call and sorting by those instants. A
 * call's instant is its own invocation or the instant of the previous call in its partition's order, whichever is
 * later. That instant is never after the call's return: if A precedes B in a valid order, A was invoked before B
 * returned. Only calls of the same partition can share an instant, and the stable sort keeps them in order.
 */
function mergeOrders(orders: readonly (readonly Operation[])[]): readonly Operation[] {
  const placed: { readonly operation: Operation; readonly line: number }[] = [];
  for (const order of orders) {
    let line = 0;
    for (const operation of order) {
      line = Math.max(line, operation.invokeLine);
      placed.push({ operation, line });
    }
  }
  return placed.sort((left, right) => left.line - right.line).map(({ operation }) => operation);
}

/**
 * Truncates a string to at most `length` characters. A truncated string ends in "…". Never leaves half of a surrogate
 * pair.
 */
export function shorten(text: string, length: number): string {
  if (text.length <= length) return text;
  return length < 1 ? "" : `${text.slice(0, length - 1).toWellFormed()}…`;
}
