/**
 * The caller's side of commands: the `call` object of `replicate()` and `connect()`.
 *
 * @module
 */
import { lossCheck } from "../state/alterations.ts";
import { decodeOrdinary, encodeArgument } from "../state/codec.ts";
import { fullError, StateError, stateFull } from "../state/copy.ts";
import { errorFrom, type ThrownError } from "./error_details.ts";
import { keyProblem } from "../../rsm/service/idempotency.ts";
import type { ObjectCall, ObjectResult } from "./object_protocol.ts";
import { invalidCall, serviceCallKinds, type ServiceCallOptions } from "../../rsm/service/client/contracts/options.ts";
import { OptionsCheck } from "../../common/arguments.ts";
import { shareAcrossCopies } from "../../common/errors/errors.ts";
import { inSpan, type TracingOptions } from "../../rsm/service/client/tracing.ts";

/** Thrown to the caller when a command threw an error. The state is unchanged. */
export class CommandError extends Error {
  /** The class name, for logs. */
  override readonly name = "CommandError";
  /** The `code` of the error that the command threw, if it is a string or a number. */
  readonly code: string | number | undefined;
  /**
   * A copy of the error that the command threw, with its `name`, `stack`, `cause` and plain properties. It is absent if
   * the command threw something other than an object, or if the cluster version is below 7.
   */
  declare cause?: ThrownError;

  /** Creates the error. */
  constructor(message?: string, options?: ErrorOptions & { readonly code?: string | number | undefined }) {
    super(message, options);
    this.code = options?.code;
  }

  static {
    shareAcrossCopies(this, "CommandError");
  }
}

/** Options of one call of a command. */
export interface ReplicatedCallOptions extends ServiceCallOptions {
  /**
   * Identifies a request across processes and retries: 1 to 256 characters, or null for none. A later call with the
   * same key gets the first call's result or error, and does not run the command. See `ProgramOptions.idempotency`.
   */
  readonly idempotencyKey?: string | null | undefined;
}

const callCheck = new OptionsCheck<ReplicatedCallOptions>(
  invalidCall,
  { idempotencyKey: "unchecked", ...serviceCallKinds },
  { ignored: ["consistency"] },
);

/** A command as callers see it. Per-call options can follow the argument. */
export type ReplicatedCall<Argument extends readonly unknown[], Result> = [] extends Argument
  ? (argument?: Argument[0], options?: ReplicatedCallOptions) => Promise<Result>
  : (argument: Argument[0], options?: ReplicatedCallOptions) => Promise<Result>;

/** The commands as callers see them. */
export type ReplicatedCalls<Commands> = {
  readonly [Name in keyof Commands]: Commands[Name] extends (...values: infer Values) => infer Result
    ? ReplicatedCall<ReplicatedArgument<Values>, Result>
    : never;
};

/** A command's parameters without the state. An argument that accepts undefined can be omitted. */
export type ReplicatedArgument<Values extends readonly unknown[]> = Values extends
  readonly [unknown, infer Argument, ...unknown[]]
  ? (undefined extends Argument ? [argument?: Argument] : [argument: Argument])
  : Values extends readonly [] | readonly [unknown] ? []
  : [argument?: Values[1]];

type Execute = (call: ObjectCall, options: ServiceCallOptions) => Promise<ObjectResult>;

/** Returns the commands as callers see them. */
export function callsOf<Commands>(execute: Execute, tracing: TracingOptions = {}): ReplicatedCalls<Commands> {
  const untraced = async (name: string, argument: unknown, options: ReplicatedCallOptions): Promise<unknown> => {
    callCheck.assert("a command", options);
    const command = { kind: "call", name, argument: encodeArgument(argument, lossCheck) } as const;
    const key = options.idempotencyKey ?? null;
    const problem = key === null ? null : keyProblem(key);
    if (problem !== null) throw new StateError(`Cannot use the idempotency key: ${problem}`);
    const result = await execute(key === null ? command : { ...command, key }, options);
    if (result.kind === "done") return decodeOrdinary(result.value);
    const { message, code, details } = result;
    if (result.kind === "wrong") throw code === stateFull ? fullError(message) : new StateError(message);
    const cause = details && errorFrom(details);
    throw new CommandError(message, { code, ...cause && { cause } });
  };
  const call: typeof untraced = tracing.tracer
    ? (name, ...rest) => inSpan(tracing, name, () => untraced(name, ...rest))
    : untraced;
  return new Proxy(
    {},
    {
      // "then" is not a command, because `await` would otherwise treat this object as a promise.
      get: (_, name) =>
        typeof name === "string" && name !== "then"
          ? (argument: unknown, options: ReplicatedCallOptions = {}) => call(name, argument, options)
          : undefined,
    },
  ) as ReplicatedCalls<Commands>;
}
