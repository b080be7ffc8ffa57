/**
 * The model of a single key in a store that supports `putIfVersion`: a versioned register (as in MIT 6.5840, 2025).
 *
 * | function | argument | result |
 * |---|---|---|
 * | `getWithVersion` | none | `{"value", "version"}`; "" and 0 if the key is missing |
 * | `putIfVersion` | `{"value", "version"}` | `{"outcome", "version"?}`, see {@linkcode VersionedOutcome} |
 * | `get`, `put`, `append`, `delete` | as for a register | as for a register; `put` and `append` increment the version |
 *
 * Without deletes, a new key has version 1. However, the store never reuses a version for a key, even if the key is
 * deleted and created again. So in a history with deletes, a new key may start at any version. The version of a new key
 * is then "open" (unknown) until a result reveals it.
 *
 * @module
 */
import type { JsonValue, Operation } from "./history.ts";
import { canBe, keyOf, type Model, ModelError, type Specification, specificationOf, versionAfter } from "./model.ts";
import { type RegisterInput, registerModel } from "./register_model.ts";

/**
 * The outcome of a `putIfVersion`.
 *
 * - `ok`: the version matched and was incremented.
 * - `versionMismatch`: the key has a different version.
 * - `noKey`: the key does not exist, and the expected version was not 0.
 * - `maybe`: the outcome is unknown. The call was retried, and an earlier attempt may have taken effect.
 */
export type VersionedOutcome = "ok" | "versionMismatch" | "noKey" | "maybe";

/** A value and its version. */
export interface VersionedState {
  /** The value; "" if the key is missing. */
  readonly value: string;
  /**
   * The version, or 0 if the key is missing. An open version is stored as a negated lower bound: -3 means "3 or
   * higher". The lower bound is the number of writes to the key, starting with the write that created it.
   */
  readonly version: number;
}

/** A call on a register with versions. */
export type VersionedInput =
  | RegisterInput
  | { readonly kind: "getWithVersion" }
  | { readonly kind: "putIfVersion"; readonly value: string; readonly version: number };

/** The result of a call on a versioned register. Fields that the call does not return are undefined. */
export interface VersionedOutput {
  /** The value that the call saw. */
  readonly observed?: string | undefined;
  /** The version that the call observed, or the new version after an "ok". */
  readonly version?: number | undefined;
  /** The outcome of a `putIfVersion`. */
  readonly outcome?: VersionedOutcome | undefined;
}

const outcomes: readonly VersionedOutcome[] = ["ok", "versionMismatch", "noKey", "maybe"];

/** Returns a model. `first` is the version of a new key: exactly 1, or -1 for the open version "1 or higher". */
const modelWith = (first: 1 | -1): Model<VersionedState, VersionedInput, VersionedOutput> => ({
  name: "versioned register",
  partitionKey: keyOf,
  input: readInput,
  output: readOutput,
  initial: () => ({ value: "", version: 0 }),
  step(state, input, output = {}) {
    if (input.kind === "putIfVersion") return putIfVersion(state, input.value, input.version, output, first);
    if (output.observed !== undefined && output.observed !== state.value) return [];
    const version = state.version === 0 ? first : versionAfter(state.version);
    switch (input.kind) {
      case "get":
      case "getWithVersion":
        return withVersion(state, output.version);
      case "put":
        return [{ value: input.value, version }];
      case "append":
        return [{ value: state.value + input.value, version }];
      case "delete":
        return [{ value: "", version: 0 }];
    }
  },
  stateKey: (state) => `${state.version}:${state.value}`,
  isReadOnly(input, output) {
    // A result that contains a version may change the state, by replacing an open version with the actual one.
    if (first === -1 && (output?.version ?? 0) > 0) return false;
    return input.kind === "get" || input.kind === "getWithVersion" || output?.outcome === "versionMismatch" ||
      output?.outcome === "noKey";
  },
  describe(input, output) {
    const answer: string[] = [];
    if (output?.outcome !== undefined) answer.push(output.outcome);
    if (output?.observed !== undefined) answer.push(JSON.stringify(output.observed));
    if (output?.version !== undefined) answer.push(`version ${output.version}`);
    return describeInput(input) + (answer.length === 0 ? "" : ` -> ${answer.join(", ")}`);
  },
  describeState({ value, version }) {
    if (version === 0) return "no value";
    return `${JSON.stringify(value)} at version ${version > 0 ? version : `${-version} or later`}`;
  },
});

/** One versioned register, which is absent initially and after `delete`. */
export const versionedModel: Model<VersionedState, VersionedInput, VersionedOutput> = modelWith(1);

/** {@linkcode versionedModel} as a specification for the checker. */
export const versionedSpecification: Specification = specificationOf(versionedModel);

/**
 * Like {@linkcode versionedSpecification}, but for a history that contains deletes. New keys may then have any version.
 */
export const storeVersionedSpecification: Specification = specificationOf(modelWith(-1));

/**
 * Applies the `version` from a call's result to the state. Returns an array with the updated state, or an empty array
 * if the state cannot have that version.
 */
function withVersion(state: VersionedState, version: number | undefined): readonly VersionedState[] {
  if (version === undefined) return [state];
  return canBe(state.version, version) ? [{ value: state.value, version }] : [];
}

function putIfVersion(
  state: VersionedState,
  value: string,
  version: number,
  output: VersionedOutput,
  first: number,
): readonly VersionedState[] {
  const exists = state.version !== 0;
  // If the version is open, both success and refusal may be possible.
  const made = canBe(state.version, version)
    ? withVersion({ value, version: exists ? version + 1 : first }, output.version)
    : [];
  const refused = state.version === version || output.version === version ? [] : withVersion(state, output.version);
  switch (output.outcome) {
    case "ok":
      return made;
    case "versionMismatch":
      return exists ? refused : [];
    case "noKey":
      return exists ? [] : refused;
    case "maybe":
    case undefined:
      return [...made, ...refused];
  }
}

function describeInput(input: VersionedInput): string {
  switch (input.kind) {
    case "getWithVersion":
      return "getWithVersion()";
    case "putIfVersion":
      return `putIfVersion(${JSON.stringify(input.value)}, version ${input.version})`;
    default:
      return registerModel.describe(input, undefined);
  }
}

function readInput(operation: Operation): VersionedInput {
  switch (operation.f) {
    case "getWithVersion":
      return { kind: "getWithVersion" };
    case "putIfVersion":
      return { kind: "putIfVersion", ...valueAndVersion(operation, operation.value, "argument") };
    case "get":
    case "put":
    case "append":
    case "delete":
      return registerModel.input(operation);
    default:
      throw refusal(operation, "the model's functions are getWithVersion, putIfVersion, get, put, append and delete");
  }
}

function readOutput(operation: Operation): VersionedOutput {
  const { f, result } = operation;
  if (f === "getWithVersion") {
    const { value, version } = valueAndVersion(operation, result, "answer");
    return { observed: value, version };
  }
  if (f !== "putIfVersion") return { observed: registerModel.output(operation).observed };
  const found = field(result, "outcome");
  const outcome = outcomes.find((known) => known === found);
  if (outcome === undefined) {
    throw refusal(operation, `its answer's "outcome" must be one of ${outcomes.join(", ")}: found ${show(result)}`);
  }
  const version = field(result, "version");
  if (version === undefined || version === null) return { outcome };
  if (!isVersion(version)) {
    throw refusal(operation, `its answer's "version" must be a whole number: found ${show(result)}`);
  }
  return { outcome, version };
}

function valueAndVersion(operation: Operation, pair: JsonValue, what: string): { value: string; version: number } {
  const value = field(pair, "value");
  const version = field(pair, "version");
  if (typeof value === "string" && isVersion(version)) return { value, version };
  throw refusal(operation, `its ${what} must be {"value": a string, "version": a whole number}: found ${show(pair)}`);
}

function field(value: JsonValue, name: string): JsonValue | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  return new Map<string, JsonValue>(Object.entries(value)).get(name);
}

function isVersion(value: JsonValue | undefined): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function show(value: JsonValue): string {
  return JSON.stringify(value);
}

function refusal(operation: Operation, reason: string): ModelError {
  return new ModelError("versioned register", operation, reason);
}
