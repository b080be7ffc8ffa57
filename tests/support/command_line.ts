/**
 * Strict command-line parsing for the programs that `deno task` runs, built on `@std/cli`.
 *
 * @module
 */
import { parseArgs } from "@std/cli/parse-args";

/** Thrown for an invalid command line. The message names the offending argument. */
export class UsageError extends RangeError {}

/** The flags of a program, without their dashes. */
export interface Flags<Option extends string, Switch extends string> {
  /** Flags that take a value. */
  readonly options: readonly Option[];
  /** Flags that take no value. */
  readonly switches?: readonly Switch[];
}

/** A parsed command line. The constructor and the methods throw a {@link UsageError} for invalid input. */
export class CommandLine<const Option extends string, const Switch extends string = never> {
  readonly #parsed: Readonly<Record<string, unknown>>;

  constructor(args: readonly string[], { options, switches = [] }: Flags<Option, Switch>) {
    const strings: string[] = [...options];
    const booleans: string[] = [...switches];
    this.#parsed = parseArgs([...args], {
      string: strings,
      collect: strings,
      boolean: booleans,
      unknown: (argument: string) => {
        throw new UsageError(`Unknown argument: ${argument}`);
      },
    });
    const empty = options.find((name) => this.strings(name).includes(""));
    if (empty !== undefined) throw new UsageError(`Cannot use --${empty} without a value`);
  }

  /** Returns whether a switch is given. */
  has(name: Switch): boolean {
    return this.#parsed[name] === true;
  }

  /** Returns all values of an option that may be repeated. */
  strings(name: Option): readonly string[] {
    return this.#parsed[name] as string[];
  }

  /** Returns the last value of an option. */
  string(name: Option): string | undefined {
    return this.strings(name).at(-1);
  }

  /** Returns the last value of an option, which must be an integer of at least `minimum`. */
  integer(name: Option, minimum: number): number | undefined {
    const text = this.string(name);
    if (text === undefined) return undefined;
    const value = Number(text);
    if (Number.isSafeInteger(value) && value >= minimum) return value;
    throw new UsageError(`Cannot use --${name} ${text}: expected an integer of at least ${minimum}`);
  }
}

/**
 * Runs `main` and exits with the code that it returns. If `main` throws a {@link UsageError}, prints the error and
 * `usage`, and exits with code 2.
 */
export async function runProgram(usage: string, main: () => Promise<number>): Promise<never> {
  try {
    Deno.exit(await main());
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    console.error(`${error.message}\n\n${usage}`);
    Deno.exit(2);
  }
}
