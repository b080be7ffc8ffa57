/**
 * How a setting of a node is defined. Its help, its environment variables and the arguments of a child process are all
 * derived from that definition.
 *
 * @module
 */
import { readAddress } from "./addresses.ts";
import { bytes, dashed, type Flags, milliseconds } from "./flags.ts";
import { UsageError } from "./usage_error.ts";

/** The placeholders of numbers. In their values, `10_000` is read as 10000. In others, such as a name, it is not. */
export const numericPlaceholders = ["count", "size", "time"] as const;
type TextPlaceholder = "address" | "directory" | "file" | "format" | "level" | "list" | "name" | "names";

/** A flag that gives a `Value`, or a part of it. */
export interface SettingFlag<Value> {
  /** The name in camel case: `maxConnections` for `--max-connections` and `BALSA_MAX_CONNECTIONS`. */
  readonly name: string;
  /** What the help calls the flag's value; null for a switch, which takes none. */
  readonly placeholder: typeof numericPlaceholders[number] | TextPlaceholder | null;
  /** The flag's line in the help. */
  readonly help: string;
  /** The values that shell completion offers. */
  readonly choices?: readonly string[];
  /** Returns the flag's value for a child process. Undefined and false omit the flag. */
  write(value: Value): string | number | boolean | readonly string[] | undefined;
}

/** A setting that is read from one flag or several. */
export interface Setting<Value> {
  /** The flags, in the order of the help. */
  readonly flags: readonly SettingFlag<Value>[];
  /** Returns undefined if none of the flags is given. Throws a {@link UsageError} if one is invalid. */
  read(flags: Flags): Value | undefined;
}

/** How the value of a flag is read and written. */
export interface FlagType<Value> extends Pick<SettingFlag<Value>, "placeholder" | "write"> {
  /** Returns undefined if the flag is not given. */
  read(flags: Flags, name: string): Value | undefined;
}

/** Use `settings satisfies KnownTo<…>` before you spread settings into options: a spread allows excess properties. */
export type KnownTo<Options, Settings> = {
  readonly [Name in keyof Settings]: Name extends keyof Options ? unknown : "add this setting to the options";
};

/** Defines a setting that has one flag. */
export function oneFlag<Value>(name: string, type: FlagType<Value>, help: string): Setting<Value> {
  const { placeholder, read, write } = type;
  return { flags: [{ name, placeholder, help, write }], read: (flags) => read(flags, name) };
}

/** Returns the values of a setting's flags by name. */
export function flagValuesOf<Value>({ flags }: Setting<Value>, value: Value | undefined): Record<string, unknown> {
  return value === undefined ? {} : Object.fromEntries(flags.map((flag) => [flag.name, flag.write(value)]));
}

/** Writes an optional amount with its unit. */
export function withUnit(amount: number | undefined, unit: string): string | undefined {
  return amount === undefined ? undefined : amount + unit;
}

/** `HOST:PORT`. */
export const address: FlagType<string> = {
  placeholder: "address",
  read(flags, name) {
    const text = flags.text(name);
    return text === null ? undefined : readAddress(`--${dashed(name)}`, text, true);
  },
  write: String,
};

/** A list of names. */
export const names: FlagType<readonly string[]> = {
  placeholder: "names",
  read: (flags, name) => flags.list(name),
  write: (list) => list,
};

/** A positive integer. */
export const count: FlagType<number> = {
  placeholder: "count",
  read(flags, name) {
    const text = flags.text(name);
    if (text === null) return undefined;
    if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
    throw new UsageError(`Cannot read --${dashed(name)} "${text}": write a whole number, 1 or more`);
  },
  write: String,
};

/** A size in bytes. */
export function size(minBytes: number): FlagType<number> {
  return {
    placeholder: "size",
    read: (flags, name) => flags.amount(name, bytes, minBytes, Number.MAX_SAFE_INTEGER) ?? undefined,
    write: (amount) => withUnit(amount, "B"),
  };
}

/** A duration in milliseconds. */
export function time(minMs: number): FlagType<number> {
  return {
    placeholder: "time",
    read: (flags, name) => flags.amount(name, milliseconds, minMs, Number.MAX_SAFE_INTEGER) ?? undefined,
    write: (amount) => withUnit(amount, "ms"),
  };
}

/** Also accepts `never`, which means `Infinity`. */
export function orNever({ placeholder, read, write }: FlagType<number>): FlagType<number> {
  return {
    placeholder,
    read: (flags, name) => flags.word(name) === "never" ? Infinity : read(flags, name),
    write: (amount) => amount === Infinity ? "never" : write(amount),
  };
}
