/**
 * How a command is declared: as a row of a table, with its name, arguments, options and what runs it. `commands/table.ts` lists
 * those of the prompt, `shell/program.ts` those of the command line.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { UsageError } from "./failure.ts";

/** An option: its flags with the form of its value, such as `--limit <count:integer>`, and its description. */
export type Option = readonly [
  flags: string,
  description: string,
  more?: {
    /** Whether the command cannot do without it. */
    readonly required?: true;
    /** Its value if it is not given. */
    readonly default?: string | number;
    /** Whether it may be repeated. */
    readonly collect?: true;
  },
];

/** One command. `Context` is what it works with. */
export interface Command<Context> {
  /** What is typed: `put`, or several words such as `member add`, which follow the row `member`. */
  readonly name: string;
  /** Its arguments as the parser takes them; none by default. */
  readonly arguments?: string;
  /** Its arguments as the prompt's help shows them; `arguments` by default. */
  readonly usage?: string;
  /** What it does, in one sentence. */
  readonly description: string;
  /** Whether a lone dash stands for standard input; such a word reaches `run` as {@link inputWord}. */
  readonly readsInput?: boolean;
  /** Its options. */
  readonly options?: readonly Option[];
  /** Options that it shares with the commands that begin with its name. */
  readonly sharedOptions?: readonly Option[];
  /** The values that completion offers for `<level:string:NAME>`, by that name. */
  readonly choices?: Readonly<Record<string, readonly string[]>>;
  /** Examples for `--help`: what for, and the command line. */
  readonly examples?: readonly (readonly [title: string, line: string])[];
  /** Runs it, and returns the exit code if that is not 0. Without it, the name only begins those of other commands. */
  readonly run?: (
    context: Context,
    flags: Flags,
    words: readonly string[],
  ) => Promise<number | void> | number | void;
}

/** A word that cannot be typed. */
export const inputWord = "\0standard input";

/** The option of every command whose result programs may want to read. */
export const jsonOption: Option = ["--json", "Print JSON"];

/** The option of what shows less on a terminal, so that it fits. */
export const wideOption: Option = ["--wide", "Show everything, however wide the terminal is"];

/** The options that were given, and the defaults of others. */
export class Flags {
  readonly #given: ReadonlyMap<string, unknown>;

  /** `given` is the object that the parser passes to an action. */
  constructor(given: unknown) {
    this.#given = new Map(typeof given === "object" && given !== null ? Object.entries(given) : []);
  }

  /** Returns whether an option was given, or has a default. */
  has(name: string): boolean {
    return this.#given.has(name);
  }

  /** Returns whether an option without a value was given. */
  isSet(name: string): boolean {
    return this.#given.get(name) === true;
  }

  /** Returns the value of an option, null if it was not given. */
  text(name: string): string | null {
    const value = this.#given.get(name);
    return typeof value === "string" ? value : null;
  }

  /** Returns the value of an option that is required or has a default. */
  needed(name: string): string {
    const value = this.text(name);
    if (value === null) throw new TypeError(`--${dashed(name)} must be required or have a default`);
    return value;
  }

  /**
   * Returns the value of an option that names a directory to make. Refuses a name that the user's shell should have completed, such as
   * `~/data` behind an equals sign, unless there is such a directory.
   */
  directory(name: string): string {
    const path = this.needed(name);
    const [found] = /^~(?=\/|$)|\$\w+|\$\{\w+\}/.exec(path) ?? [];
    if (found === undefined || existsSync(path)) return path;
    throw new UsageError(
      `Cannot use --${
        dashed(name)
      } ${path}: nothing has replaced ${found} in it; write the path itself, or put a space in front of it`,
    );
  }

  /** Returns the values of an option that may be repeated. */
  texts(name: string): readonly string[] {
    const value = this.#given.get(name);
    return Array.isArray(value) ? value.map(String) : [];
  }

  /** Returns the value of an option that takes a whole number in this range, null if it was not given. */
  integer(name: string, least: number, most: number = Number.MAX_SAFE_INTEGER): number | null {
    const value = this.#given.get(name);
    if (value === undefined) return null;
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= least && value <= most) return value;
    const range = most === Number.MAX_SAFE_INTEGER ? `from ${least} on` : `from ${least} to ${most}`;
    throw new UsageError(`Cannot use --${dashed(name)} ${String(value)}: it takes a whole number ${range}`);
  }

  /** Returns the value of an option that takes an amount in this range, null if it was not given. */
  amount(name: string, scale: Scale, least: number, most: number): number | null {
    const text = this.text(name);
    return text === null ? null : readAmount(`--${dashed(name)}`, text, scale, least, most);
  }

  /** Returns the value of an option that takes an amount in this range, and has a default. */
  neededAmount(name: string, scale: Scale, least: number, most: number): number {
    return readAmount(`--${dashed(name)}`, this.needed(name), scale, least, most);
  }

  /** Returns the value of an option that takes a whole number in this range, and is required or has a default. */
  neededInteger(name: string, least: number, most: number): number {
    const value = this.integer(name, least, most);
    if (value === null) throw new TypeError(`--${dashed(name)} must be required or have a default`);
    return value;
  }
}

/** Returns the flag, without its first dashes, of an option's name as the parser writes it: `maxRaftState`. */
export function dashed(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** How an amount is written. */
export interface Scale {
  /** What one of each unit is, in the unit that the program uses. */
  readonly units: Readonly<Record<string, number>>;
  /** What a number without a unit is. */
  readonly plain: string;
  /** For messages. */
  readonly examples: string;
}

const times = { ms: 1, s: 1_000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 };
const sizes = {
  ...{ B: 1, kB: 1_000, KB: 1_000, MB: 1_000 ** 2, GB: 1_000 ** 3 },
  ...{ KiB: 1_024, MiB: 1_024 ** 2, GiB: 1_024 ** 3, Ki: 1_024, Mi: 1_024 ** 2, Gi: 1_024 ** 3 },
};

/** Times in milliseconds. A plain number has the unit that the option has always had. */
export const milliseconds: Scale = { units: times, plain: "ms", examples: "500ms, 5s or 2m" };
/** See {@link milliseconds}. */
export const seconds: Scale = { units: times, plain: "s", examples: "30s or 2m" };
/** Times in days. */
export const days: Scale = { units: { d: 1 }, plain: "d", examples: "90d" };
/** Sizes in bytes. */
export const bytes: Scale = { units: sizes, plain: "B", examples: "500kB or 32MiB" };
/** See {@link bytes}. */
export const mebibytes: Scale = { units: sizes, plain: "MiB", examples: "500MiB or 2GiB" };

/** Reads an amount such as `5s`, in the scale's smallest unit. `what` names it in messages. */
export function readAmount(what: string, text: string, scale: Scale, least: number, most: number): number {
  const { units, plain, examples } = scale;
  const plainText = text.replace(/(?<=\d)_(?=\d)/g, "");
  const [, digits = plainText, unit = ""] = /^(\d+(?:\.\d+)?)\s*([a-zA-Z]+)$/.exec(plainText) ?? [];
  const factor = units[unit === "" ? plain : unit];
  const amount = digits.trim() === "" || factor === undefined ? NaN : Math.round(Number(digits) * factor * 1e3) / 1e3;
  if (Number.isInteger(amount) && amount >= least && amount <= most) return amount;
  const limit = (amount: number): string => `${amount / (units[plain] ?? 1)}${plain}`;
  const range = most >= 2 ** 31 - 1 ? `${limit(least)} on` : `${limit(least)} to ${limit(most)}`;
  throw new UsageError(
    `Cannot use ${what} ${text}: write an amount from ${range}, such as ${examples}; a plain number is in ${plain}`,
  );
}
