/**
 * The types that check the names and arguments of `context.after` and of the option `every`. They exist only to give
 * compile errors. A name of type `string` is not checked.
 *
 * @module
 */
import type { ReplicatedArgument } from "../program/calls.ts";
import type { EffectContext, ReplicatedContext } from "../program/program.ts";

/** The argument of the command or effect `Name`, as a list. It is `[argument?: unknown]` if the type is not known. */
export type JobArgument<Name, Commands, Effects> = Name extends keyof Commands
  ? Commands[Name] extends (...values: infer Values) => unknown ? ReplicatedArgument<Values> : [argument?: unknown]
  : Name extends keyof Effects
    ? Effects[Name] extends (...values: infer Values) => void ? ReplicatedArgument<[state: unknown, ...Values]>
    : [argument?: unknown]
  : [argument?: unknown];

/**
 * `Name` unless it is a literal outside `Known`; otherwise `Known`, which the compile error then lists. The indexed
 * access lets TypeScript judge a type parameter by its constraint, where a conditional type alone would reject it.
 */
export type JobName<Name extends string, Known> =
  | Known
  | Name
    & { valid: unknown; invalid: never }[
      Name extends `${Known & (string | number)}` ? "valid"
        : Record<never, never> extends Record<Name, unknown> ? "valid"
        : "invalid"
    ];

/**
 * A {@link ReplicatedContext} whose `after` accepts only the program's commands and effects. To check names and
 * arguments, declare `commands` and `effects` as constants, and give the parameter the type
 * `CheckedContext<typeof commands, typeof effects>`.
 */
export interface CheckedContext<Commands, Effects = Record<never, never>> extends Omit<ReplicatedContext, "after"> {
  /** See {@link ReplicatedContext.after}. */
  after<Name extends string>(
    delayMs: number,
    name: JobName<Name, keyof Commands | keyof Effects>,
    ...rest: [] extends JobArgument<Name, Commands, Effects>
      ? [argument?: JobArgument<Name, Commands, Effects>[0], options?: { readonly key?: string | undefined }]
      : [argument: JobArgument<Name, Commands, Effects>[0], options?: { readonly key?: string | undefined }]
  ): void;
}

/**
 * A `ReplicatedEffect` whose result does not take part in type inference. It can therefore call a command of the node
 * that is being declared.
 */
export type CheckedEffect = { effect(argument: unknown, context: EffectContext): void }["effect"];

/**
 * Checks that recurring work needs no argument: `every: { … } satisfies CheckedEvery<typeof commands, typeof effects>`.
 * It also checks the names.
 */
export type CheckedEvery<Commands, Effects = Record<never, never>> = {
  readonly [Name in keyof Commands | keyof Effects]?: [] extends JobArgument<Name, Commands, Effects> ? number
    : "Recurring work cannot require an argument";
};
