/**
 * The caller's side of commands: the `call` object of `replicate()` and `connect()`.
 *
 * @module
 */
import { StateError, withPrototypes } from "./copy.ts";
import type { ObjectResult } from "./object_machine.ts";
import { decodePlain, encodePlain } from "./state.ts";
import type { ServiceCallOptions } from "../service/client/options.ts";

/** Thrown to the caller when a command threw an error. The state is unchanged. */
export class CommandError extends Error {
  /** The class name, for logs. */
  override readonly name = "CommandError";
  /** The `code` of the error that the command threw, if it is a string or a number. */
  readonly code: string | number | undefined;

  /** Creates the error. */
  constructor(message?: string, options?: ErrorOptions & { readonly code?: string | number | undefined }) {
    super(message, options);
    this.code = options?.code;
  }
}

/** A command as callers see it. Per-call options can follow the argument. */
export interface ReplicatedCall<Argument extends readonly unknown[], Result> {
  (argument: Argument[0], options: ServiceCallOptions): Promise<Result>;
  (...argument: Argument): Promise<Result>;
}

/** The commands as callers see them. */
export type ReplicatedCalls<Commands> = {
  readonly [Name in keyof Commands]: Commands[Name] extends (...values: infer Values) => infer Result
    ? ReplicatedCall<ReplicatedArgument<Values>, Result>
    : never;
};

/** A command's parameters without the state. */
export type ReplicatedArgument<Values extends readonly unknown[]> = Values extends
  readonly [unknown, infer Argument, ...unknown[]] ? [argument: Argument]
  : Values extends readonly [] | readonly [unknown] ? []
  : [argument?: Values[1]];

/** Returns the commands as callers see them; `execute` gets the encoded argument. */
export function callsOf<Commands>(
  execute: (name: string, argument: Uint8Array, options: ServiceCallOptions) => Promise<ObjectResult>,
): ReplicatedCalls<Commands> {
  const call = async (name: string, argument: unknown, options: unknown): Promise<unknown> => {
    const encoded = encodePlain(argument, "argument") as Uint8Array;
    // Ignore `options` unless it is an object, because `numbers.map(app.call.add)` passes an index as the second
    // argument.
    const result = await execute(name, encoded, typeof options === "object" && options !== null ? options : {});
    if (result.kind === "done") return withPrototypes(decodePlain(result.value));
    const { message, code } = result;
    throw result.kind === "threw" ? new CommandError(message, { code }) : new StateError(message);
  };
  return new Proxy({}, {
    // An object with the property "then" is treated as a promise.
    get: (_, name) =>
      typeof name === "string" && name !== "then"
        ? (argument: unknown, options: unknown) => call(name, argument, options)
        : undefined,
  }) as ReplicatedCalls<Commands>;
}
