/**
 * The types that check the names and arguments of `context.after` and of the option `every`. They exist only to give
 * compile errors. A name of type `string` is not checked.
 *
 * @module
 */
import type { ReplicatedArgument } from "../program/calls.ts";
import type { CommandResult, EffectContext, ReplicatedContext } from "../program/program.ts";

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

/** A `ReplicatedCommand` that can schedule only the jobs `Names`. */
export type CheckedCommand<State, Names extends string> = {
  command(
    state: State,
    argument: unknown,
    context: Omit<ReplicatedContext, "after"> & {
      /** See {@link ReplicatedContext.after}. */
      after<Name extends string>(
        delayMs: number,
        name: JobName<Name, Names>,
        argument?: unknown,
        options?: { readonly key?: string | undefined },
      ): void;
    },
  ): CommandResult;
}["command"];

/** The commands `Own`. Both records are needed for a compile error to point at the faulty command. */
export type CheckedCommands<State, Own extends string, Names extends string> =
  & Record<string, CheckedCommand<State, Names>>
  & { readonly [Name in Own]?: CheckedCommand<State, Names> };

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
