/**
 * Provides typed access to parsed flags, and parses amounts with units, such as `5s` or `32MiB`.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { listItems } from "./syntax.ts";
import { UsageError } from "./usage_error.ts";

/** The parsed options of a command, including default values. */
export class Flags {
  readonly #given: ReadonlyMap<string, unknown>;

  /** `given` is the output of the command-line parser: an object that maps camel-case option names to values. */
  constructor(given: unknown) {
    this.#given = new Map(typeof given === "object" && given !== null ? Object.entries(given) : []);
  }

  /** Returns whether an option was given, or has a default. */
  has(name: string): boolean {
    return this.#given.has(name);
  }

  /** Returns whether a boolean flag was given. */
  isSet(name: string): boolean {
    return this.#given.get(name) === true;
  }

  /** Returns the value of an option, or null if the option was not given. */
  text(name: string): string | null {
    const value = this.#given.get(name);
    return typeof value === "string" ? value : null;
  }

  /** Like {@link text}, in lower case, for an option that takes one of a few words. */
  word(name: string): string | null {
    return this.text(name)?.toLowerCase() ?? null;
  }

  /** Returns the items of an option that takes a list, or undefined if the option was not given. */
  list(name: string): string[] | undefined {
    const text = this.text(name);
    return text === null ? undefined : listItems(text);
  }

  /** Returns the value of an option that is required or has a default. */
  needed(name: string): string {
    const value = this.text(name);
    if (value === null) throw new TypeError(`--${dashed(name)} must be required or have a default`);
    return value;
  }

  /**
   * Returns the value of an option that names a directory to create. Throws if the path contains a `~` or a variable
   * that the shell did not expand, as in `--data=~/data`. Such a path is accepted only if it already exists under that
   * literal name.
   */
  directory(name: string): string {
    const path = this.needed(name);
    const [found] = /^~(?=\/|$)|\$\w+|\$\{\w+\}/.exec(path) ?? [];
    if (found === undefined || existsSync(path)) return path;
    throw new UsageError(
      `Cannot use --${
        dashed(name)
      } ${path}: your shell did not expand ${found}; write the full path, or put a space instead of = between the flag and the path`,
    );
  }

  /** Returns the values of an option that may be repeated. */
  strings(name: string): readonly string[] {
    const value = this.#given.get(name);
    return Array.isArray(value) ? value.map(String) : [];
  }

  /**
   * Returns the value of an integer option, or null if the option was not given. The value must be between `min` and
   * `max`.
   */
  integer(name: string, min: number, max: number = Number.MAX_SAFE_INTEGER): number | null {
    const value = this.#given.get(name);
    if (value === undefined) return null;
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= min && value <= max) return value;
    const range = max === Number.MAX_SAFE_INTEGER ? `of ${min} or more` : `from ${min} to ${max}`;
    throw new UsageError(`Cannot use --${dashed(name)} ${String(value)}: it takes a whole number ${range}`);
  }

  /**
   * Returns the value of an option that takes an amount with a unit, or null if the option was not given. The value
   * must be between `min` and `max`.
   */
  amount(name: string, scale: Scale, min: number, max: number): number | null {
    const text = this.text(name);
    return text === null ? null : readAmount(`--${dashed(name)}`, text, scale, min, max);
  }

  /** Like {@link amount}, for an option that has a default. */
  neededAmount(name: string, scale: Scale, min: number, max: number): number {
    return readAmount(`--${dashed(name)}`, this.needed(name), scale, min, max);
  }

  /** Like {@link integer}, for an option that is required or has a default. */
  neededInteger(name: string, min: number, max: number): number {
    const value = this.integer(name, min, max);
    if (value === null) throw new TypeError(`--${dashed(name)} must be required or have a default`);
    return value;
  }
}

/** Converts an option's camel-case name to its flag name: `maxRaftState` becomes `max-raft-state`. */
export function dashed(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** The units in which an amount can be written. */
export interface Scale {
  /** The size of each unit in the scale's smallest unit. For example, `s` is 1,000 in a scale of milliseconds. */
  readonly units: Readonly<Record<string, number>>;
  /** The unit in which messages state a limit. */
  readonly unit: string;
  /** Whether a number may lack {@link unit}, because the flag's name states it, as in `--days 90`. */
  readonly isUnitImplied?: boolean;
  /** Example amounts for error messages. */
  readonly examples: string;
}

const times = { ms: 1, s: 1_000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 };
const sizes = {
  B: 1,
  kB: 1_000,
  MB: 1_000 ** 2,
  GB: 1_000 ** 3,
  KiB: 1_024,
  MiB: 1_024 ** 2,
  GiB: 1_024 ** 3,
  Ki: 1_024,
  Mi: 1_024 ** 2,
  Gi: 1_024 ** 3,
};

/** Durations in milliseconds. */
export const milliseconds: Scale = { units: times, unit: "ms", examples: "500ms, 5s or 2m" };
/** Durations in days. */
export const days: Scale = { units: { d: 1 }, unit: "d", isUnitImplied: true, examples: "90d" };
/** Sizes in bytes. */
export const bytes: Scale = { units: sizes, unit: "B", examples: "500kB or 32MiB" };
/** Sizes in bytes, with limits in MiB. */
export const mebibytes: Scale = { units: sizes, unit: "MiB", examples: "500MiB or 2GiB" };

/**
 * Parses an amount such as `5s`, and returns it in the scale's smallest unit. `what` is the name of the amount, for
 * error messages. Every number but 0 needs a unit, because other programs differ: `3600` is an hour in Redis.
 */
export function readAmount(what: string, text: string, scale: Scale, min: number, max: number): number {
  const { units, unit, isUnitImplied, examples } = scale;
  const plainText = text.replace(/(?<=\d)_(?=\d)/g, "");
  const [, digits, suffix] = /^(\d+(?:\.\d+)?)\s*([a-zA-Z]+)?$/.exec(plainText) ?? [];
  const number = Number(digits);
  if (number > 0 && suffix === undefined && !isUnitImplied) {
    throw new UsageError(`Cannot use ${what} ${text}: add a unit, as in ${examples}`);
  }
  // Any letter case will do, except that M may mean months.
  const name = suffix === "M" ? suffix : (suffix ?? unit).toLowerCase();
  const [, size = NaN] = Object.entries(units).find(([known]) => known.toLowerCase() === name) ?? [];
  const amount = Math.round(number * size * 1e3) / 1e3;
  if (Number.isInteger(amount) && amount >= min && amount <= max) return amount;
  const limit = (amount: number): string => `${amount / (units[unit] ?? 1)}${unit}`;
  const range = max >= 2 ** 31 - 1 ? `of ${limit(min)} or more` : `from ${limit(min)} to ${limit(max)}`;
  throw new UsageError(`Cannot use ${what} ${text}: write an amount ${range}, such as ${examples}`);
}
