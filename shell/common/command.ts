/**
 * Command declarations. A command has a name, arguments, options and a handler. `commands/table.ts` lists the commands
 * of the interactive prompt, and `shell/program.ts` lists the subcommands of `balsa`.
 *
 * @module
 */
import type { Flags } from "../../raft/internal.ts";

export { bytes, dashed, days, Flags, mebibytes, milliseconds, readAmount, type Scale } from "../../raft/internal.ts";

/** An option. It consists of a definition, such as `--limit <count:integer>`, a description and optional settings. */
export type Option = readonly [
  flags: string,
  description: string,
  more?: {
    /** Whether the option must be given. */
    readonly required?: true;
    /** The value to use if the option is not given. */
    readonly default?: string | number;
    /** Whether the option may be repeated. */
    readonly collect?: true;
  },
];

/** A command. `Context` is passed to its handler. */
export interface Command<Context> {
  /** The command's name, such as `put` or `member add`. A subcommand must be listed after its parent command. */
  readonly name: string;
  /** The arguments, in the parser's syntax; none by default. Tab completes paths for the type `file`. */
  readonly arguments?: string;
  /** The arguments as the prompt's help shows them. Defaults to `arguments`. */
  readonly usage?: string;
  /** What the command does, in one sentence. */
  readonly description: string;
  /**
   * More lines for the command's own help, such as the syntax of an argument. Each has at most 76 characters.
   * `tools/help_markdown.ts` lists the forms that the manual can show.
   */
  readonly details?: readonly string[];
  /** Whether the argument `-` stands for standard input. If so, `run` receives that argument as {@link inputWord}. */
  readonly readsInput?: boolean;
  /** How the command uses standard input. The prompt's help omits this, because the prompt reads its commands there. */
  readonly inputHelp?: string;
  /** The command's options. */
  readonly options?: readonly Option[];
  /** Options that the command's subcommands inherit. */
  readonly sharedOptions?: readonly Option[];
  /** The values that tab completion offers. An argument declared as `<level:string:NAME>` gets `choices[NAME]`. */
  readonly choices?: Readonly<Record<string, readonly string[]>>;
  /** Examples for `--help`. Each has a title and a command line. */
  readonly examples?: readonly (readonly [title: string, line: string])[];
  /** The handler. It may return a non-zero exit code. A command without a handler only groups subcommands. */
  readonly run?: (
    context: Context,
    flags: Flags,
    words: readonly string[],
  ) => Promise<number | void> | number | void;
}

/** Sentinel argument for standard input. It contains NUL, so a user cannot type it. */
export const inputWord = "\0standard input";

/** The `--json` option, for commands that may be used in scripts. */
export const jsonOption: Option = ["--json", "Print JSON"];

/** The `--wide` option, for commands that shorten their output to fit the terminal. */
export const wideOption: Option = ["--wide", "Show everything, however wide the terminal is"];
