/** The options of `parseArgs`. This stand-in for `@std/cli` supports only the options that Balsa uses. */
export interface ParseOptions {
  /** Flags without a value; `false` unless given. */
  boolean?: readonly string[];
  /** Flags that take a value. If such a flag is given without a value, its value is `""`. */
  string?: readonly string[];
  /** String flags whose values are collected in an array. For other flags, the last value wins. */
  collect?: readonly string[];
  /**
   * Called with each unrecognized argument, including positional arguments. Balsa always passes a function that throws.
   */
  unknown: (argument: string) => never;
}

/** Parses long flags. */
export function parseArgs(args: string[], options: ParseOptions): Record<string, unknown> {
  const { boolean = [], string = [], collect = [], unknown } = options;
  const parsed: Record<string, unknown> = { _: [] };
  for (const name of boolean) parsed[name] = false;
  for (const name of collect) parsed[name] = [];
  for (let at = 0; at < args.length; at++) {
    const argument = args[at] ?? "";
    const [, name = "", inline] = /^--(.+?)(?:=(.+))?$/s.exec(argument) ?? [];
    if (boolean.includes(name)) parsed[name] = inline !== "false";
    else if (string.includes(name)) {
      const value = inline ?? (/^[^-]/.test(args[at + 1] ?? "") ? args[++at] : "");
      const previous = parsed[name];
      parsed[name] = Array.isArray(previous) ? [...previous, value] : value;
    } else unknown(argument);
  }
  return parsed;
}
