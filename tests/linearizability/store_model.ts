/**
 * The model of a store with many keys, for calls that read or change several keys atomically: ranges, counts and
 * transactions. If every call is on a single key, use `versioned_model.ts`, which is equivalent and much faster to
 * check.
 *
 * Each call in a history has a `key` field, which identifies the object that the call operates on. In this model, that
 * object is a whole store. The keys within the store appear in the call's argument.
 *
 * | function | argument | result |
 * |---|---|---|
 * | `get` | the key | `[value, version]`; `["", 0]` if the key is missing |
 * | `range` | `{"from"?, "to"?, "limit"?, "reverse"?}` | `[[key, value, version], …]` |
 * | `count` | `{"from"?, "to"?}` | the number of keys |
 * | `write` | a {@linkcode StoreWrite} | null, or the number that the write returns |
 * | `transaction` | `{"compare", "then", "else"}` | whether the comparisons held. If any write is refused, the whole transaction is refused. |
 *
 * A new key may have any version, and each write increments the version. Until a result reveals a key's version, the
 * model knows only a lower bound, and the version is called "open"; see `versioned_model.ts`.
 *
 * @module
 */
import type { JsonValue, Operation } from "./history.ts";
import { canBe, keyOf, type Model, ModelError, type Specification, specificationOf, versionAfter } from "./model.ts";

/** A write to one key, or to all keys with a prefix. */
export type StoreWrite =
  | { readonly kind: "put" | "append"; readonly key: string; readonly value: string }
  /** Returns 1 if the key existed, otherwise 0. */
  | { readonly kind: "delete"; readonly key: string }
  /** Returns the sum. A missing key counts as 0. The write is refused if the key's current value is not an integer. */
  | { readonly kind: "increment"; readonly key: string; readonly by: number }
  /** Returns the number of deleted keys. */
  | { readonly kind: "deletePrefix"; readonly prefix: string };

/** A condition of a transaction, on a key's version (0 if the key is missing) or value. */
export type StoreComparison =
  | { readonly key: string; readonly version: number }
  | { readonly key: string; readonly value: string };

/** A call on a store. */
export type StoreInput =
  | { readonly kind: "get"; readonly key: string }
  | {
    readonly kind: "range";
    readonly from: string;
    readonly to: string;
    readonly limit: number;
    readonly reverse: boolean;
  }
  | { readonly kind: "count"; readonly from: string; readonly to: string }
  | { readonly kind: "write"; readonly write: StoreWrite }
  | {
    readonly kind: "transaction";
    readonly compare: readonly StoreComparison[];
    readonly then: readonly StoreWrite[];
    readonly else: readonly StoreWrite[];
  };

/** A key with its value and version. An open version is stored as a negated lower bound: -3 means "3 or higher". */
export type StoreEntry = readonly [key: string, value: string, version: number];

/** All entries, in ascending order of key. */
export type StoreState = readonly StoreEntry[];

/** The recorded result of a call. The model compares it with the result that it computes. */
export interface StoreOutput {
  /** The result as JSON; see the table in the module's documentation. */
  readonly answer: JsonValue;
}

/** A store, initially empty. */
export const storeModel: Model<StoreState, StoreInput, StoreOutput> = {
  name: "store",
  partitionKey: keyOf,
  input: readInput,
  output: ({ result }) => ({ answer: result }),
  initial: () => [],
  step(state, input, output) {
    return readingsOf(state, input, output).flatMap(({ before, holds }) => {
      const executed = execute(before, input, holds);
      // A refused call changes nothing. It cannot have completed with "ok", so it matches only an unknown result.
      if (executed === null) return output === undefined ? [state] : [];
      const { after, answer } = executed;
      const agrees = output === undefined || isSilent(input) ||
        JSON.stringify(answer) === JSON.stringify(output.answer);
      return agrees ? [after] : [];
    });
  },
  stateKey: (state) => JSON.stringify(state),
  // A read that returns versions is not read-only, because it replaces open versions in the state with actual ones.
  isReadOnly: ({ kind }, output) => kind === "count" || (output === undefined && (kind === "get" || kind === "range")),
  describe(input, output) {
    const answer = output === undefined ? "" : ` -> ${JSON.stringify(output.answer)}`;
    return `${JSON.stringify(input)}${answer}`;
  },
  describeState: (state) => JSON.stringify(state),
};

/** {@linkcode storeModel} as a specification for the checker. */
export const storeSpecification: Specification = specificationOf(storeModel);

/** Whether the call returns nothing, like put and append. */
function isSilent(input: StoreInput): boolean {
  return input.kind === "write" && (input.write.kind === "put" || input.write.kind === "append");
}

/**
 * One possible interpretation of the state before a call. A transaction can have two interpretations, because a
 * comparison with an open version may be either true or false.
 */
interface Reading {
  /** The state, with each open version replaced by the version that the call returned or compared against. */
  readonly before: StoreState;
  /** Whether the comparisons of a transaction hold. */
  readonly holds: boolean;
}

function readingsOf(state: StoreState, input: StoreInput, output: StoreOutput | undefined): readonly Reading[] {
  if (input.kind === "transaction") {
    const compared = new Map(input.compare.flatMap((one) => "version" in one ? [[one.key, one.version]] : []));
    const before = withVersions(state, compared);
    const readings = [{ before, holds: true }, { before: state, holds: false }];
    return readings.filter(({ before, holds }) => holds === input.compare.every((one) => isTrue(before, one)));
  }
  const answer = Array.isArray(output?.answer) ? output.answer : [];
  const observed = input.kind === "get"
    ? [[input.key, Number(answer[1])] as const]
    : input.kind === "range"
    ? answer.map((entry) => Array.isArray(entry) ? [String(entry[0]), Number(entry[2])] as const : ["", 0] as const)
    : [];
  return [{ before: withVersions(state, new Map(observed)), holds: true }];
}

/**
 * Returns a copy of the state in which open versions are replaced by the actual versions from `versions`. An open
 * version stays open if the actual version is missing or below the lower bound.
 */
function withVersions(state: StoreState, versions: ReadonlyMap<string, number>): StoreState {
  return state.map((entry) => {
    const [key, value, version] = entry;
    const observed = versions.get(key);
    return version < 0 && observed !== undefined && canBe(version, observed) ? [key, value, observed] : entry;
  });
}

/** The effect and result of a call. */
interface Executed {
  readonly after: StoreState;
  readonly answer: JsonValue;
}

/**
 * Executes a call. Returns null if the store refuses the call, which happens when the call increments a value that is
 * not an integer.
 */
function execute(state: StoreState, input: StoreInput, holds: boolean): Executed | null {
  switch (input.kind) {
    case "get": {
      const [, value, version] = entryOf(state, input.key);
      return { after: state, answer: [value, version] };
    }
    case "range": {
      const within = between(state, input.from, input.to);
      const ordered = input.reverse ? [...within].reverse() : within;
      return { after: state, answer: ordered.slice(0, input.limit).map((entry) => [...entry]) };
    }
    case "count":
      return { after: state, answer: between(state, input.from, input.to).length };
    case "write":
      return write(state, input.write);
    case "transaction": {
      let after = state;
      for (const part of holds ? input.then : input.else) {
        const executed = write(after, part);
        if (executed === null) return null;
        after = executed.after;
      }
      return { after, answer: holds };
    }
  }
}

function write(state: StoreState, change: StoreWrite): Executed | null {
  switch (change.kind) {
    case "put":
      return { after: set(state, change.key, change.value), answer: null };
    case "append":
      return { after: set(state, change.key, entryOf(state, change.key)[1] + change.value), answer: null };
    case "delete": {
      const after = state.filter(([key]) => key !== change.key);
      return { after, answer: state.length - after.length };
    }
    case "increment": {
      const [, value, version] = entryOf(state, change.key);
      if (version !== 0 && !/^-?\d+$/.test(value)) return null;
      const sum = Number(value) + change.by;
      return { after: set(state, change.key, String(sum)), answer: sum };
    }
    case "deletePrefix": {
      const after = state.filter(([key]) => !key.startsWith(change.prefix));
      return { after, answer: state.length - after.length };
    }
  }
}

function isTrue(state: StoreState, comparison: StoreComparison): boolean {
  const [, value, version] = entryOf(state, comparison.key);
  return "version" in comparison ? version === comparison.version : version !== 0 && value === comparison.value;
}

function entryOf(state: StoreState, key: string): StoreEntry {
  return state.find(([one]) => one === key) ?? [key, "", 0];
}

function set(state: StoreState, key: string, value: string): StoreState {
  const entry: StoreEntry = [key, value, versionAfter(entryOf(state, key)[2])];
  const others = state.filter(([one]) => one !== key);
  const place = others.findIndex(([one]) => one > key);
  return place < 0 ? [...others, entry] : [...others.slice(0, place), entry, ...others.slice(place)];
}

/** Returns the entries in [from, to); "" means unbounded. */
function between(state: StoreState, from: string, to: string): StoreState {
  return state.filter(([key]) => key >= from && (to === "" || key < to));
}

function readInput(operation: Operation): StoreInput {
  const { f, value } = operation;
  if (f === "get" && typeof value === "string") return { kind: "get", key: value };
  const fields = fieldsOf(value);
  const text = (name: string): string => {
    const found = fields.get(name) ?? "";
    if (typeof found === "string") return found;
    throw refusal(operation, `its "${name}" must be a string`);
  };
  const range = () => ({ from: text("from"), to: text("to") });
  switch (f) {
    case "range": {
      const limit = fields.get("limit");
      return {
        kind: "range",
        ...range(),
        reverse: fields.get("reverse") === true,
        limit: typeof limit === "number" ? limit : Infinity,
      };
    }
    case "count":
      return { kind: "count", ...range() };
    case "write":
      return { kind: "write", write: readWrite(operation, value) };
    case "transaction": {
      const part = (name: string): readonly JsonValue[] => {
        const found = fields.get(name) ?? [];
        if (Array.isArray(found)) return found;
        throw refusal(operation, `its "${name}" must be an array`);
      };
      return {
        kind: "transaction",
        compare: part("compare").map((one) => readComparison(operation, one)),
        then: part("then").map((one) => readWrite(operation, one)),
        else: part("else").map((one) => readWrite(operation, one)),
      };
    }
    default:
      throw refusal(operation, "the model's functions are get (of a key), range, count, write and transaction");
  }
}

function readWrite(operation: Operation, json: JsonValue): StoreWrite {
  const fields = fieldsOf(json);
  const [kind, key, value, by, prefix] = ["kind", "key", "value", "by", "prefix"].map((name) => fields.get(name));
  if (kind === "deletePrefix" && typeof prefix === "string") return { kind, prefix };
  if (typeof key === "string") {
    if ((kind === "put" || kind === "append") && typeof value === "string") return { kind, key, value };
    if (kind === "delete") return { kind, key };
    if (kind === "increment" && typeof by === "number") return { kind, key, by };
  }
  throw refusal(operation, `the model has no such write: ${JSON.stringify(json)}`);
}

function readComparison(operation: Operation, json: JsonValue): StoreComparison {
  const fields = fieldsOf(json);
  const [key, version, value] = ["key", "version", "value"].map((name) => fields.get(name));
  if (typeof key === "string" && typeof version === "number") return { key, version };
  if (typeof key === "string" && typeof value === "string") return { key, value };
  throw refusal(operation, `the model has no such comparison: ${JSON.stringify(json)}`);
}

function fieldsOf(json: JsonValue): ReadonlyMap<string, JsonValue> {
  return new Map(typeof json === "object" && json !== null ? Object.entries(json) : []);
}

function refusal(operation: Operation, reason: string): ModelError {
  return new ModelError("store", operation, reason);
}
