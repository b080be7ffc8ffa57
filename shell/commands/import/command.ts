/**
 * The `import` command.
 *
 * @module
 */
import { dashed, type Flags, inputWord } from "../../common/command.ts";
import { UsageError } from "../../common/failure.ts";
import type { ShellCommand, ShellContext } from "../../common/session.ts";
import { showProgress } from "../../common/progress.ts";
import type { ReadOptions } from "./dialect.ts";
import { Input } from "./input.ts";
import { Reading } from "./reading.ts";
import { importRecords } from "./record_load.ts";
import type { RecordOptions } from "./record.ts";
import { Repeats } from "./repeats.ts";
import { Writes } from "./writes.ts";

/** The `import` command. */
export const importCommand: ShellCommand = {
  name: "import",
  arguments: "[file:file]",
  usage: "[file]",
  description: "Import JSON Lines, JSON, CSV, TSV, or an etcd or Consul export from a file",
  details: [
    "The input must be UTF-8, and may be compressed with gzip or zstd. Unpack",
    "archives such as `.tar.gz` first. If it is damaged or ambiguous, the import",
    "names the line, and the flag that settles an ambiguity.",
    "",
    "A named file is checked whole before the first write. A stream, such as a",
    "pipe, is checked as it arrives, so keys before the fault may stay imported,",
    "and a checksum is verified only at its end. No import is atomic: if the",
    "store refuses a key, others stay imported. In a stream of over a million",
    "keys, a key with two values may go unnoticed; the last then wins.",
    "",
    "With `--collection`, an empty cell in a column with a type omits the field.",
    "A stored record is never replaced: an equal one is skipped, and another",
    "one with its id or unique value ends the import.",
    "",
    "The output of `scan` has no TTLs, and shows bytes and the text `0x00ff`",
    "alike. For an exact copy, use `export`.",
  ],
  options: [
    ["--collection <name>", "Import a table with a header, a JSON array or JSON Lines as records"],
    [
      "--id <field>",
      'The field with a record\'s id; default: "id". If there is none, or with "none", ids are generated',
    ],
    ["--numbers <columns>", "The columns that hold numbers, by name or number; others stay strings"],
    ["--booleans <columns>", "Those that hold true or false"],
    ["--json-columns <columns>", "Those that hold JSON"],
    ["--unescape-formulas", "Remove the ' that collections writes before a cell such as =1+2"],
    ["--separator <character>", 'The character between the columns of a table, or "tab"'],
    ["--header <line>", 'The number of the header\'s line, or "none"'],
    ["--columns <key,value>", "The names or numbers of the two columns to import"],
    ["--skip <parts>", 'Parts that are no data: "comments", "spaces", "total", or MongoDB\'s "wrappers"'],
    ["--keep <parts>", "Those of them that are data"],
    [
      "--format <format>",
      '"csv" for a table with any separator, "scan" for the output of scan, or "object" for a JSON object of keys',
    ],
    ["--last-wins", "If a key has several values, store the last"],
  ],
  inputHelp: 'If the file is "-" or omitted, standard input is read.',
  readsInput: true,
  run: runImport,
};

async function runImport(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const options = readOptions(flags, words[0] === inputWord ? undefined : words[0]);
  const records = recordOptions(flags, options);
  if (options.path === undefined && !context.stdinIsFree) {
    throw new UsageError("Cannot import from standard input here: give a file");
  }
  using input = await Input.open(options.path);
  if (records === null) await importKeys(context, input, options, flags.isSet("lastWins") ? null : new Repeats());
  else await importRecords(context, input, options, records);
}

async function importKeys(
  context: ShellContext,
  input: Input,
  options: ReadOptions,
  repeats: Repeats | null,
): Promise<void> {
  const { output } = context;
  const isFile = input.extent !== null;
  const writes = new Writes(context, repeats === null);
  const reading = new Reading(options, isFile ? null : repeats);
  let isRead = false;
  try {
    if (isFile) await input.check(context, repeats, (part) => new Reading(options, part));
    for await (const entries of reading.batches(input.text())) {
      await writes.add(entries);
      if (writes.failures.length > 0) break;
      showProgress(output, input.share, `${writes.done} keys imported`);
    }
    isRead = writes.failures.length === 0;
  } finally {
    await writes.end();
    input.report(output, reading, writes.done, "key", isRead);
    if (writes.expiring > 0) output.note(`Keys that expire: ${writes.expiring}`);
    if (writes.expired > 0) output.note(`Keys that have expired, and were skipped: ${writes.expired}`);
  }
  if (writes.failures.length > 0) throw writes.failures[0];
}

/** Returns null without `--collection`. */
function recordOptions(flags: Flags, { format, header }: ReadOptions): RecordOptions | null {
  const collection = flags.text("collection");
  if (collection === null) {
    const unfit = ["id", "numbers", "booleans", "jsonColumns", "unescapeFormulas"].find((flag) => flags.has(flag));
    if (unfit !== undefined) throw new UsageError(`Cannot use --${dashed(unfit)} without --collection NAME`);
    return null;
  }
  const [unfit] = [
    ...["columns", "lastWins"].filter((flag) => flags.has(flag)).map(dashed),
    ...(format ?? "csv") === "csv" ? [] : [`format ${format}`],
    ...header === 0 ? ["header none"] : [],
  ];
  if (unfit !== undefined) throw new UsageError(`Cannot use --${unfit} with --collection: it is for keys and values`);
  const columns = (flag: string): string[] => flags.text(flag)?.split(",") ?? [];
  return {
    collection,
    id: flags.text("id"),
    types: { numbers: columns("numbers"), booleans: columns("booleans"), "json-columns": columns("jsonColumns") },
    unescapesFormulas: flags.isSet("unescapeFormulas"),
  };
}

function readOptions(flags: Flags, path: string | undefined): ReadOptions {
  const checked = (name: string, form: RegExp, expected: string): string | null => {
    const text = flags.text(name);
    if (text === null || form.test(text)) return text;
    throw new UsageError(`Cannot use --${name} ${text}: it takes ${expected}`);
  };
  const separator = checked("separator", /^(?:[^"\n\r ]|tab|\\t)$/, 'one character but a space or a quote, or "tab"');
  const header = checked("header", /^(?:[1-9]\d{0,5}|none)$/, 'the number of a line, or "none"');
  const columns = checked("columns", /^([^,]+),(?!\1$)[^,]+$/, "two names or numbers, such as sku,price or 1,3");
  const format = checked("format", /^(?:csv|scan|object)$/, "csv, scan or object") as ReadOptions["format"];
  const choices = Object.fromEntries(["skip", "keep"].flatMap((choice) => {
    const parts = checked(
      choice,
      /^(?:(?:comments|spaces|total|wrappers)(?:,|$))+$/,
      "comments, spaces, total or wrappers, or a list",
    );
    return parts?.split(",").map((part) => [part, choice]) ?? [];
  }));
  if ((format ?? "csv") !== "csv" && (separator ?? header ?? columns ?? flags.text("skip")) !== null) {
    throw new UsageError(
      `Cannot use --format ${format} with --separator, --header, --columns or --skip: it is no table`,
    );
  }
  return {
    path,
    format,
    choices,
    separator: separator !== null && separator.length > 1 ? "\t" : separator,
    header: header === null ? null : Number(header.replace("none", "0")),
    columns: columns?.split(",") ?? null,
  };
}
