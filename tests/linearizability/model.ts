/**
 * A model describes how an object behaves if its calls run one at a time. The linearizability checker compares a
 * concurrent history with a model (Herlihy & Wing 1990, section 2.2, "sequential specification"). The models are in
 * `register_model.ts`, `versioned_model.ts`, `lock_model.ts` and `store_model.ts`.
 *
 * @module
 */
import type { Operation } from "./history.ts";
import { groupEqual, type SearchSpace } from "./search.ts";

/**
 * A sequential object. `Input` is a call's argument and `Output` its result. An undefined output stands for an unknown
 * result, which matches anything.
 *
 * Every method must be a pure function of its arguments.
 */
export interface Model<State, Input, Output> {
  /** The object's name, for messages. */
  readonly name: string;
  /** Reads a call's function and argument; throws {@linkcode ModelError} if the model has no such call. */
  input(operation: Operation): Input;
  /** Reads the result of a call whose status is "ok"; throws {@linkcode ModelError} if the result is malformed. */
  output(operation: Operation): Output;
  /**
   * Returns the key of the object that a call operates on. The calls on one object form a partition. Each partition is
   * checked separately, because linearizability is a local property (Herlihy & Wing 1990, theorem 1).
   */
  partitionKey(operation: Operation): string;
  /** The state before the first call. */
  initial(): State;
  /**
   * Runs a call in `state`, and returns the possible next states. The array is empty if the call cannot have the result
   * `output` in `state`.
   */
  step(state: State, input: Input, output: Output | undefined): readonly State[];
  /**
   * Returns an identifier for the state. Two states must have the same identifier if and only if they behave the same
   * in all later calls.
   */
  stateKey(state: State): string | number;
  /**
   * Whether a call with this input and output never changes the state, whichever state it runs in. The checker
   * linearizes such a call as soon as the call's result matches the state, without trying other positions in the order.
   * So an incorrect `true` causes wrong verdicts, whereas `false` is always safe.
   */
  isReadOnly(input: Input, output: Output | undefined): boolean;
  /** Formats a call for display, such as `get() -> "blue"`. */
  describe(input: Input, output: Output | undefined): string;
  /** Formats a state for display. */
  describeState(state: State): string;
}

/**
 * Thrown if the model does not support a call, or if a call has an invalid argument or result. The history is then not
 * checked.
 */
export class ModelError extends Error {
  /** The class name, for logs. */
  override readonly name = "ModelError";

  /** Creates an error for an operation that the model rejects. */
  constructor(
    /** The name of the model. */
    readonly modelName: string,
    /** The rejected call. */
    readonly operation: Operation,
    /** Why it was rejected. */
    readonly reason: string,
  ) {
    super(
      `Cannot check "${operation.f}" of key ${JSON.stringify(operation.key)} (line ${operation.invokeLine}) ` +
        `as ${modelName}: ${reason}`,
    );
  }
}

/** Partitions by key. The number 1 and the string "1" are different keys. */
export function keyOf(operation: Operation): string {
  return JSON.stringify(operation.key);
}

// Helpers for key versions in model states. A model may not know a key's version until a result reveals it. Such a
// version is called "open", and is stored as a negated lower bound: -3 means "3 or higher".

/** Returns a key's version after one more write. For a missing key (version 0), the result is -1: "1 or higher". */
export function versionAfter(version: number): number {
  return version > 0 ? version + 1 : version - 1;
}

/** Whether `answered`, the version in a call's result, is compatible with the model's `version`, which may be open. */
export function canBe(version: number, answered: number): boolean {
  return version < 0 ? answered >= -version : answered === version;
}

/** A {@linkcode Model} with its type parameters erased. This is the form that the checker accepts. */
export interface Specification {
  /** The object's name, for messages. */
  readonly name: string;
  /** Returns the key of the object that a call operates on. */
  partitionKey(operation: Operation): string;
  /** Formats a call for display. */
  describe(operation: Operation): string;
  /** Formats the state that results from running the calls in this order. */
  describeStateAfter(order: readonly Operation[]): string;
  /** Returns the search space for the calls of one partition. A call whose status is not "ok" has an unknown result. */
  spaceFor(operations: readonly Operation[]): SearchSpace;
}

/** Converts a model into a specification for the checker. */
export function specificationOf<State, Input, Output>(model: Model<State, Input, Output>): Specification {
  return {
    name: model.name,
    partitionKey: (operation) => model.partitionKey(operation),
    describe: (operation) =>
      model.describe(model.input(operation), operation.status === "ok" ? model.output(operation) : undefined),
    describeStateAfter: (order) => describeStateAfter(model, order),
    spaceFor: (operations) => new InternedSpace(model, operations),
  };
}

function describeStateAfter<State, Input, Output>(
  model: Model<State, Input, Output>,
  order: readonly Operation[],
): string {
  let states = new Map([[model.stateKey(model.initial()), model.initial()]]);
  for (const operation of order) {
    const input = model.input(operation);
    const output = operation.status === "ok" ? model.output(operation) : undefined;
    const after = [...states.values()].flatMap((state) => model.step(state, input, output));
    states = new Map(after.map((state) => [model.stateKey(state), state]));
  }
  return [...states.values()].map((state) => model.describeState(state)).join(" or ");
}

/** An operation as parsed by its model. */
interface Call<Input, Output> {
  readonly input: Input;
  readonly output: Output | undefined;
  readonly isReadOnly: boolean;
}

/** The search space for any model: interns states as numbers, and memoizes the model's steps. */
class InternedSpace<State, Input, Output> implements SearchSpace {
  readonly initial: number;
  readonly #model: Model<State, Input, Output>;
  readonly #calls: readonly Call<Input, Output>[];
  readonly #twinGroups: Int32Array;
  /** The interned states. Each is wrapped in an object, so that a state may be any value, including undefined. */
  readonly #states: { readonly state: State }[] = [];
  readonly #numberByKey = new Map<string | number, number>();
  /** Memoized steps, keyed by `state * operation count + operation`. */
  readonly #transitions = new Map<number, readonly number[]>();

  constructor(model: Model<State, Input, Output>, operations: readonly Operation[]) {
    this.#model = model;
    this.#calls = operations.map((operation) => {
      const input = model.input(operation);
      const output = operation.status === "ok" ? model.output(operation) : undefined;
      return { input, output, isReadOnly: model.isReadOnly(input, output) };
    });
    // Calls with the same argument and result are interchangeable.
    this.#twinGroups = groupEqual(
      operations.map(({ f, key, value, status, result }) => JSON.stringify([f, key, value, status, result])),
    );
    this.initial = this.#intern(model.initial());
  }

  isReadOnly(operation: number): boolean {
    return this.#calls[operation]?.isReadOnly ?? false;
  }

  next(state: number, operation: number): readonly number[] {
    const transition = state * this.#calls.length + operation;
    let states = this.#transitions.get(transition);
    if (states === undefined) {
      states = this.#step(state, operation).map((after) => this.#intern(after));
      this.#transitions.set(transition, states);
    }
    return states;
  }

  canMatter(operation: number): boolean {
    return !this.isReadOnly(operation);
  }

  twinGroup(operation: number): number {
    return this.#twinGroups[operation] ?? -1;
  }

  take(_operation: number): void {}

  untake(_operation: number): void {}

  settle(state: number): number {
    return state;
  }

  isHopeless(_before: number, _operation: number, _after: number): boolean {
    return false;
  }

  isSureMove(_before: number, _operation: number, _after: number): boolean {
    return false;
  }

  #step(state: number, operation: number): readonly State[] {
    const before = this.#states[state];
    const call = this.#calls[operation];
    // Neither is ever undefined, because states come from #intern and operations come from the constructor.
    if (before === undefined || call === undefined) return [];
    return this.#model.step(before.state, call.input, call.output);
  }

  #intern(state: State): number {
    const key = this.#model.stateKey(state);
    let number = this.#numberByKey.get(key);
    if (number === undefined) {
      number = this.#states.length;
      this.#states.push({ state });
      this.#numberByKey.set(key, number);
    }
    return number;
  }
}
