/**
 * The types that check the names and arguments of `context.after` and of the option `every`. They exist only to give
 * compile errors. A name of type `string` is not checked.
 *
 * @module
 */
import type { ReplicatedArgument } from "../calls.ts";
import type { CommandResult, EffectContext, ReplicatedContext } from "../program.ts";

/** The argument of the command or effect `Name`, as a list. It is `[argument?: unknown]` if the type is not known. */
export type JobArgument<Name, Commands, Effects> = Name extends keyof Commands
  ? Commands[Name] extends (...values: infer Values) => unknown ? ReplicatedArgument<Values> : [argument?: unknown]
  : Name extends keyof Effects
    ? Effects[Name] extends (...values: infer Values) => void ? ReplicatedArgument<[state: unknown, ...Values]>
    : [argument?: unknown]
  : [argument?: unknown];

/** `Name` if it is one of `Known`, or is not a literal; otherwise `Known`, which the compile error then lists. */
export type JobName<Name extends string, Known> = Record<never, never> extends Record<Name, unknown> ? Name
  : Name extends Known ? Name
  : Known;

/**
 * A {@link ReplicatedContext} whose `after` accepts only the program's commands and effects. Commands that are written
 * inside `replicate()` get one that checks the names. To check the arguments too, declare `commands` and `effects` as
 * constants, and give the parameter the type `CheckedContext<typeof commands, typeof effects>`.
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
  command(state: State, argument: unknown, context: CheckedContext<Record<Names, unknown>>): CommandResult;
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

/** The option `every`, in which a name must belong to a command or an effect that needs no argument. */
export type CheckedEvery<Every, Commands, Effects> = {
  readonly [Name in keyof Every]: string extends Name ? number
    : Name extends keyof Commands | keyof Effects ? [] extends JobArgument<Name, Commands, Effects> ? number
        // `null` and `never` are also used to mark a parameter as unused.
      : JobArgument<Name, Commands, Effects> extends [null] ? number
      : "Recurring work cannot require an argument"
    : "There is no command or effect of this name";
};
