/**
 * The model of a single key in the store: a register with append (as in MIT 6.5840, 2024).
 *
 * | function | argument | result |
 * |---|---|---|
 * | `get` | none | the value; "" if the key is missing |
 * | `put` | the new value | null, or the argument again |
 * | `append` | the string to append | null, or `{"old": the value before}` |
 * | `delete` | none | null |
 *
 * @module
 */
import type { JsonValue, Operation } from "./history.ts";
import { keyOf, type Model, ModelError, type Specification, specificationOf } from "./model.ts";
import { RegisterSpace } from "./register_space.ts";

/** A call on a register. */
export type RegisterInput =
  | { readonly kind: "get" }
  | { readonly kind: "put"; readonly value: string }
  | { readonly kind: "append"; readonly value: string }
  | { readonly kind: "delete" };

/** The result of a call on a register. */
export interface RegisterOutput {
  /** The value seen by a `get`, or by an `append` that returns the old value; otherwise undefined. */
  readonly observed: string | undefined;
}

/** One register: a string, which is "" initially and after `delete`. */
export const registerModel: Model<string, RegisterInput, RegisterOutput> = {
  name: "register",
  partitionKey: keyOf,
  input: readInput,
  output: readOutput,
  initial: () => "",
  step(state, input, output) {
    if (output?.observed !== undefined && output.observed !== state) return [];
    switch (input.kind) {
      case "get":
        return [state];
      case "put":
        return [input.value];
      case "append":
        return [state + input.value];
      case "delete":
        return [""];
    }
  },
  stateKey: (state) => state,
  isReadOnly: (input) => input.kind === "get",
  describe(input, output) {
    const argument = input.kind === "put" || input.kind === "append" ? JSON.stringify(input.value) : "";
    const answer = output?.observed === undefined ? "" : ` -> ${JSON.stringify(output.observed)}`;
    return `${input.kind}(${argument})${answer}`;
  },
  describeState: (state) => JSON.stringify(state),
};

/**
 * {@linkcode registerModel} as a specification for the checker. Its search space uses the results of later reads to
 * rule out orders of writes early.
 */
export const registerSpecification: Specification = {
  ...specificationOf(registerModel),
  spaceFor: (operations) =>
    new RegisterSpace(operations.map((operation) => {
      const input = readInput(operation);
      return {
        kind: input.kind,
        text: input.kind === "put" || input.kind === "append" ? input.value : "",
        observed: operation.status === "ok" ? readOutput(operation).observed : undefined,
      };
    })),
};

function readInput(operation: Operation): RegisterInput {
  switch (operation.f) {
    case "get":
    case "delete":
      return { kind: operation.f };
    case "put":
    case "append":
      return { kind: operation.f, value: text(operation, operation.value, "argument") };
    default:
      throw new ModelError("register", operation, "the model's functions are get, put, append and delete");
  }
}

function readOutput(operation: Operation): RegisterOutput {
  const { f, result } = operation;
  if (f === "get") return { observed: text(operation, result, "answer") };
  if (f === "append" && result !== null) return { observed: old(operation, result) };
  if (result === null || (f === "put" && result === operation.value)) return { observed: undefined };
  throw new ModelError("register", operation, `its answer must be null: found ${JSON.stringify(result)}`);
}

function text(operation: Operation, value: JsonValue, what: string): string {
  if (typeof value === "string") return value;
  throw new ModelError("register", operation, `its ${what} must be a string: found ${JSON.stringify(value)}`);
}

/**
 * Reads the old value from the result of an append, which must be `{"old": …}`. A bare string is rejected as ambiguous:
 * it could be the old value, but Jepsen histories repeat the argument as the result.
 */
function old(operation: Operation, result: JsonValue): string {
  if (typeof result === "object" && result !== null && "old" in result && typeof result.old === "string") {
    return result.old;
  }
  throw new ModelError(
    "register",
    operation,
    `its answer must be null or {"old": the value before}: found ${JSON.stringify(result)}`,
  );
}
