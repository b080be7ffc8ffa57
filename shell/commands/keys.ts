/**
 * get, put, append, cas, ttl, del, incr, scan and sizes.
 *
 * @module
 */
import type { Consistency, RangeEntry, RangeOptions, Value } from "../../mod.ts";
import { maxKeyTtlMs, maxValueBytes, type Page } from "../../kv/internal.ts";
import { type Flags, inputWord, jsonOption, milliseconds, wideOption } from "../common/command.ts";
import { CommandFailed, exitUnknown, UsageError } from "../common/failure.ts";
import {
  cut,
  palette,
  renderBytes,
  renderDuration,
  renderField,
  renderForTerminal,
  renderPair,
  renderTable,
  renderValue,
} from "../common/render.ts";
import {
  call,
  type CallOptions,
  columnsFor,
  printDone,
  printTime,
  type ShellCommand,
  type ShellContext,
} from "../common/session.ts";
import { isUnknownKind } from "../../raft/internal.ts";

/** The values of `--consistency`; the first is the default. */
const consistencies = ["linearizable", "lease", "stale"] as const satisfies readonly Consistency[];

const ttlOption = ["--ttl <time:string>", "Delete the key after this time, such as 10s or 7d"] as const;

/** The commands that act on a single key, plus `scan` and `sizes`. */
export const singleKeyCommands: readonly ShellCommand[] = [
  {
    name: "get",
    arguments: "<key>",
    usage: "<key> [--consistency <level>]",
    description: "Print the value of a key; a missing key has the empty value",
    options: [
      [
        "--consistency <level:string:consistency>",
        "linearizable (the default), lease (trusts the servers' clocks) or stale",
      ],
      jsonOption,
    ],
    choices: { consistency: consistencies },
    literalWords: 1,
    run: printKey,
  },
  {
    name: "put",
    arguments: "<key> [value]",
    usage: "<key> <value>",
    description: 'Replace the value of a key; if the value is "-" or omitted, read standard input',
    options: [
      ttlOption,
      ["--lease <id:integer>", "Delete the key when this lease expires; see: lease grant"],
      jsonOption,
    ],
    literalWords: 2,
    readsInput: true,
    run(context, flags, [key = "", word]) {
      const lease = flags.integer("lease", 1);
      if (lease !== null && context.isSharded) {
        throw new UsageError("Cannot use --lease: a sharded store does not support this option");
      }
      if (lease !== null && flags.has("ttl")) throw new UsageError("Cannot use --ttl and --lease together: choose one");
      const more = lease === null ? ttlOf(flags) : { lease };
      return write(
        context,
        flags,
        "put",
        key,
        word,
        (value, options) => context.store.put(key, value, { ...options, ...more }),
      );
    },
  },
  {
    name: "append",
    arguments: "<key> [value]",
    usage: "<key> <value>",
    description: "Append to the value of a key; reads standard input like put",
    options: [jsonOption],
    literalWords: 2,
    readsInput: true,
    run: (context, flags, [key = "", word]) =>
      write(context, flags, "append", key, word, (value, options) => context.store.append(key, value, options)),
  },
  {
    name: "cas",
    arguments: "<key> <words...>",
    usage: "<key> <expected> <value>",
    description: "Replace a key's value if it equals the expected value; otherwise fail",
    options: [
      ["--absent", "Expect a missing key: cas --absent KEY VALUE"],
      ["--version <version:integer>", "Expect this version, 0 for a missing key: cas --version N KEY VALUE"],
      ttlOption,
      jsonOption,
    ],
    run: compareAndSet,
  },
  {
    name: "ttl",
    arguments: "<key>",
    usage: "<key>",
    description: "Print the time until a key expires; fail if it is missing or does not expire",
    options: [jsonOption],
    literalWords: 1,
    run: printTtl,
  },
  {
    name: "del",
    arguments: "[key]",
    usage: "<key>",
    description: "Delete one key, or all keys that match --prefix",
    options: [["--prefix <prefix>", "Delete the keys with this prefix"], jsonOption],
    run: deleteKeys,
  },
  {
    name: "incr",
    arguments: "<key> [by]",
    usage: "<key> [by]",
    description: "Add to the integer that a key holds, and print the sum",
    options: [jsonOption],
    run: increment,
  },
  {
    name: "scan",
    usage: "[--prefix P] [--from K] [--to K] [--limit N]",
    description: "Print keys with their values, in order; on a terminal, long lines are truncated",
    options: [
      ["--prefix <prefix>", "Only keys with this prefix"],
      ["--from <key>", "Lower bound of the keys (inclusive)"],
      ["--to <key>", "Upper bound of the keys (exclusive)"],
      ["--limit <count:integer>", "Maximum number of keys; default: 100 on a terminal, otherwise all"],
      ["--reverse", "In descending order"],
      ["--keys", "Print only the keys"],
      ["--count", "Print only the number of keys"],
      ["--json", "Print JSON Lines"],
      wideOption,
    ],
    run: scan,
  },
  {
    name: "sizes",
    usage: "[--prefix P] [--separators S] [--limit N]",
    description: "Print the number of keys and their size for each prefix; sorted by size",
    options: [
      ["--prefix <prefix>", "Only keys with this prefix, grouped by the next part of the key"],
      ["--separators <characters>", 'Characters that mark the end of a prefix; "/:" by default'],
      ["--limit <count:integer>", "Maximum number of prefixes; default: 20 on a terminal, otherwise all"],
      jsonOption,
    ],
    run: printSizes,
  },
];

/** Prints the value, or `{"key":…,"value":…,"version":…}`. A missing key has version 0. */
async function printKey(context: ShellContext, flags: Flags, [key = ""]: readonly string[]): Promise<void> {
  const level = flags.text("consistency") ?? "linearizable";
  const consistency = consistencies.find((known) => known === level);
  if (consistency === undefined) {
    throw new UsageError(`Cannot read with --consistency ${level}: use linearizable, lease or stale`);
  }
  const found = await call(context, "get", key, (options) => context.store.get(key, { ...options, consistency }));
  const { output } = context;
  const [value, version] = [renderValue(found.value), found.version];
  if (flags.isSet("json")) {
    const bytes = typeof found.value === "string" ? {} : { bytes: found.value.toHex() };
    return output.result(JSON.stringify({ key, value, ...bytes, version }));
  }
  // Pipes and files get the raw value. A terminal would interpret control characters, so they are escaped.
  if (!output.isTerminal) output.result(value);
  else if (version === 0) output.note(`There is no key ${JSON.stringify(key)}`);
  else output.result(renderForTerminal(value));
  printTime(context);
}

/** Returns the call option for `--ttl`. */
function ttlOf(flags: Flags): { readonly ttlMs?: number } {
  const ttlMs = flags.amount("ttl", milliseconds, 1, maxKeyTtlMs);
  return ttlMs === null ? {} : { ttlMs };
}

/** `ttl KEY`: prints a duration on a terminal, and milliseconds otherwise. */
async function printTtl(context: ShellContext, flags: Flags, [key = ""]: readonly string[]): Promise<void> {
  const { output } = context;
  const remainingMs = await call(context, "get the TTL of", key, (options) => context.clerk.ttl(key, options));
  if (flags.isSet("json")) output.result(JSON.stringify({ key, remainingMs }));
  else if (remainingMs !== null) output.result(output.isTerminal ? renderDuration(remainingMs) : String(remainingMs));
  if (remainingMs === null) {
    throw new CommandFailed(`${JSON.stringify(key)} is missing or does not expire; see: put --ttl`);
  }
}

async function write(
  context: ShellContext,
  flags: Flags,
  verb: "put" | "append",
  key: string,
  word: string | undefined,
  run: (value: Value, options: CallOptions) => Promise<unknown>,
): Promise<void> {
  const value = word === undefined || word === inputWord ? await readInput(context, word === undefined) : word;
  await call(context, verb, key, (options) => run(value, options));
  if (flags.isSet("json")) context.output.result(JSON.stringify({ key, ok: true }));
  else printDone(context);
}

/**
 * Reads all of standard input, as a string if it is UTF-8 and as bytes otherwise. `isImplicit` is true if the value
 * argument was omitted.
 */
async function readInput({ stdinIsFree, output }: ShellContext, isImplicit: boolean): Promise<Value> {
  const isTyped = stdinIsFree && Deno.stdin.isTerminal();
  if (!stdinIsFree || (isImplicit && isTyped)) throw new UsageError("Missing argument: value");
  if (isTyped) output.note("Type the value, then Ctrl-D");
  const blocks: Uint8Array[] = [];
  let length = 0;
  for await (const block of Deno.stdin.readable) {
    blocks.push(block);
    length += block.length;
    if (length > maxValueBytes) {
      throw new CommandFailed(`Cannot read the value: it has more than ${maxValueBytes} bytes`);
    }
  }
  // Empty input is probably unintended. In `balsa put key $VALUE`, an unset variable expands to no argument, so the
  // value is read from standard input. Standard input is usually empty if another program started this process.
  if (length === 0) {
    throw new UsageError('Missing argument: value; standard input is empty as well. To store an empty value, write ""');
  }
  const bytes = new Uint8Array(await new Blob(blocks as BlobPart[]).arrayBuffer());
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes;
  }
}

/** Default `--limit` of `scan` on a terminal. Output to a pipe or a file is unlimited. */
const terminalLimit = 100;

/** `cas KEY EXPECTED VALUE`, `cas --absent KEY VALUE` or `cas --version N KEY VALUE`; fails unless the condition holds. */
async function compareAndSet(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const version = flags.integer("version", 0);
  const isAbsent = flags.isSet("absent");
  const [key = "", ...rest] = words;
  if (isAbsent && version !== null) throw new UsageError("Cannot use --absent and --version together: choose one");
  const count = isAbsent || version !== null ? 1 : 2;
  if (rest.length !== count) {
    const problem = rest.length < count ? "Missing argument" : "Too many arguments";
    throw new UsageError(
      count === 2
        ? `${problem}: cas takes a key, the expected value and the new value`
        : "With --absent or --version, cas takes only a key and the new value",
    );
  }
  const value = rest.at(-1) ?? "";
  const expected = count === 2 ? rest[0] ?? "" : null;
  const ttl = ttlOf(flags);
  const isDone = await call(context, "cas", key, async (limits) => {
    const options = { ...limits, ...ttl };
    if (version === null) return await context.clerk.compareAndSet(key, expected, value, options);
    const result = await context.clerk.putIfVersion(key, value, version, options);
    if (result.kind === "maybe") {
      throw new CommandFailed("The cas may or may not have taken effect; read the key to find out", exitUnknown);
    }
    return result.kind === "ok";
  });
  if (flags.isSet("json")) context.output.result(JSON.stringify({ key, ok: isDone }));
  if (!isDone) {
    throw new CommandFailed(
      `Not replaced: ${JSON.stringify(key)} does not have the expected value or version; see: get or scan`,
    );
  }
  if (!flags.isSet("json")) printDone(context);
}

/** `del KEY` or `del --prefix PREFIX`. */
async function deleteKeys(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const prefix = flags.text("prefix");
  const [key] = words;
  if ((prefix === null) === (key === undefined)) {
    throw new UsageError("Cannot delete: give either a key or --prefix");
  }
  const deleted = await call(context, "del", key ?? prefix ?? "", async (options) => {
    if (key === undefined) return await context.clerk.deletePrefix(prefix ?? "", options);
    return await context.clerk.delete(key, options) ? 1 : 0;
  });
  if (flags.isSet("json")) context.output.result(JSON.stringify({ deleted }));
  else if (context.output.isTerminal) context.output.result(`${deleted} ${deleted === 1 ? "key" : "keys"} deleted`);
}

/** `incr KEY [BY]`: prints the sum. */
async function increment(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const [key = "", by = "1"] = words;
  if (!/^-?\d{1,15}$/.test(by)) throw new UsageError(`Cannot increment by "${by}": give a whole number`);
  const sum = await call(context, "incr", key, (options) => context.clerk.increment(key, Number(by), options));
  context.output.result(flags.isSet("json") ? JSON.stringify({ key, value: sum }) : String(sum));
}

/**
 * `scan`: prints entries in key order. A terminal gets a table. Pipes and files get `key TAB value` lines or JSON
 * Lines.
 */
async function scan(context: ShellContext, flags: Flags): Promise<void> {
  const range: RangeOptions = { ...rangeOf(flags), reverse: flags.isSet("reverse") };
  if (flags.isSet("count")) {
    const unused = ["limit", "reverse", "keys"].find((name) => flags.has(name));
    if (unused !== undefined) {
      throw new UsageError(`Cannot use --count with --${unused}: --count counts all keys in the range`);
    }
    const count = await call(
      context,
      "scan",
      range.prefix ?? "",
      (options) => context.clerk.count({ ...rangeOf(flags), ...options }),
    );
    return context.output.result(flags.isSet("json") ? JSON.stringify({ count }) : String(count));
  }
  const asJson = flags.isSet("json");
  const isTable = context.output.isTerminal && !asJson;
  const limit = flags.integer("limit", 1) ?? (isTable ? terminalLimit : Infinity);
  const shown: RangeEntry[] = [];
  let left = limit;
  let cursor: string | null = null;
  do {
    // Request one key more than is printed. The extra key shows whether more keys follow, and where the next scan
    // should start.
    const part: RangeOptions = { ...range, cursor, limit: Math.min(left + 1, 1000) };
    const page: Page<RangeEntry> = await call(
      context,
      "scan",
      range.prefix ?? "",
      (options) => context.clerk.range({ ...part, ...options }),
    );
    const entries = page.entries.slice(0, left);
    if (isTable) shown.push(...entries);
    else for (const entry of entries) context.output.result(lineOf(entry, asJson, flags.isSet("keys")));
    const next = page.entries[left];
    if (next !== undefined) {
      // `--to` is exclusive, but `--from` is inclusive.
      const bound = range.reverse
        ? "the last key to --to"
        : `the next key, ${renderForTerminal(JSON.stringify(next.key))}, to --from`;
      context.output.note(`There are more keys; to continue, pass ${bound}`);
      break;
    }
    left -= entries.length;
    cursor = page.cursor;
  } while (cursor !== null);
  if (isTable) printTable(context, flags, shown);
}

function rangeOf(flags: Flags): RangeOptions {
  const [prefix, from, to] = [flags.text("prefix"), flags.text("from"), flags.text("to")];
  return {
    ...(prefix === null ? {} : { prefix }),
    ...(from === null ? {} : { from }),
    ...(to === null ? {} : { to }),
  };
}

function lineOf({ key, value, version }: RangeEntry, asJson: boolean, keysOnly: boolean): string {
  if (!asJson) return keysOnly ? renderField(key, /[\n\t]/) : renderPair(key, value);
  if (keysOnly) return JSON.stringify({ key, version });
  return JSON.stringify(typeof value === "string" ? { key, value, version } : { key, bytes: value.toHex(), version });
}

function printTable(context: ShellContext, flags: Flags, entries: readonly RangeEntry[]): void {
  const colors = palette(context.output.colors);
  const keysOnly = flags.isSet("keys");
  const rows = entries.map(({ key, version, value }) => [
    renderForTerminal(key).replaceAll("\n", "\\n"),
    String(version),
    ...(keysOnly ? [] : [renderForTerminal(renderValue(value)).replaceAll("\n", "\\n")]),
  ]);
  if (rows.length > 0) {
    const table = renderTable(["key", ">version", ...(keysOnly ? [] : ["value"])], rows, colors);
    const columns = columnsFor(context, flags);
    context.output.result(table.split("\n").map((line, at) => at === 0 ? line : cut(line, columns)).join("\n"));
  } else context.output.note("No keys");
}

/** Default `--limit` of `sizes` on a terminal. */
const terminalSizes = 20;

/** `sizes`: prints a table on a terminal. Pipes and files get `prefix TAB keys TAB bytes` lines or JSON Lines. */
async function printSizes(context: ShellContext, flags: Flags): Promise<void> {
  const { output } = context;
  const [prefix, separators] = [flags.text("prefix") ?? "", flags.text("separators")];
  const sizes = await call(
    context,
    "add up the sizes",
    "",
    (options) => context.clerk.sizes({ prefix, ...(separators === null ? {} : { separators }), ...options }),
  )
    .catch((error) => {
      if (!isUnknownKind(String(error))) throw error;
      throw new CommandFailed(
        "Cannot add up the sizes: the leader runs an older Balsa, which does not support this; upgrade it",
      );
    });
  const isTable = output.isTerminal && !flags.isSet("json");
  const shown = sizes.slice(0, flags.integer("limit", 1) ?? (isTable ? terminalSizes : Infinity));
  if (flags.isSet("json")) return shown.forEach((size) => output.result(JSON.stringify(size)));
  if (!isTable) {
    return shown.forEach(({ prefix, keys, bytes }) =>
      output.result([renderField(prefix, /[\n\t]/), keys, bytes].join("\t"))
    );
  }
  if (sizes.length === 0) return output.note("No keys");
  const sum = (field: "keys" | "bytes"): number => sizes.reduce((total, size) => total + size[field], 0);
  const allBytes = sum("bytes");
  const rows = shown.map((size) => [
    size.prefix === prefix ? "(other keys)" : renderForTerminal(size.prefix).replaceAll("\n", "\\n"),
    String(size.keys),
    renderBytes(size.bytes),
    `${(100 * size.bytes / allBytes).toFixed(1)} %`,
  ]);
  output.result(renderTable(["prefix", ">keys", ">size", ">share"], rows, palette(output.colors)));
  const rest = sizes.length - shown.length;
  output.note(
    `${sum("keys")} keys take ${renderBytes(allBytes)}${
      rest === 0 ? "" : `; ${rest} more ${rest === 1 ? "prefix is" : "prefixes are"} not shown (see --limit)`
    }`,
  );
}
