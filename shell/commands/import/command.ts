/**
 * The `import` command. A regular file is read twice: first to check it whole, and then to write its keys.
 *
 * @module
 */
import { resolve } from "node:path";
import { type Flags, inputWord } from "../../common/command.ts";
import { CommandFailed, UsageError } from "../../common/failure.ts";
import { expandHome } from "../../common/home.ts";
import { counted } from "../../common/render.ts";
import { Interrupted, type ShellCommand, type ShellContext } from "../../common/session.ts";
import { clearProgress, showProgress } from "../../common/progress.ts";
import { textBytes } from "./bytes.ts";
import type { ReadOptions } from "./dialect.ts";
import { Reading } from "./reading.ts";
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
    "The output of `scan` has no TTLs, and shows bytes and the text `0x00ff`",
    "alike. For an exact copy, use `export`.",
  ],
  options: [
    ["--separator <character>", 'The character between the columns of a table, or "tab"'],
    ["--header <line>", 'The number of the header\'s line, or "none"'],
    ["--columns <key,value>", "The names or numbers of the two columns to import"],
    ["--skip <parts>", 'Parts of a table that are no data: "comments", "spaces" or "total"'],
    ["--keep <parts>", "Those of them that are data"],
    ["--format <format>", '"csv" for a table with any separator, or "scan" for the output of scan'],
    ["--last-wins", "If a key has several values, store the last"],
  ],
  inputHelp: 'If the file is "-" or omitted, standard input is read.',
  readsInput: true,
  run: importKeys,
};

async function importKeys(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const { output } = context;
  const options = readOptions(flags, words[0] === inputWord ? undefined : words[0]);
  if (options.path === undefined && !context.stdinIsFree) {
    throw new UsageError("Cannot import from standard input here: give a file");
  }
  using input = await Input.open(options.path);
  const isFile = input.extent !== null;
  const repeats = flags.isSet("lastWins") ? null : new Repeats();
  const writes = new Writes(context, repeats === null);
  const reading = new Reading(options, isFile ? null : repeats);
  let isCompressed = false;
  let isRead = false;
  try {
    if (isFile) {
      await check(context, input, new Reading(options, repeats));
      for (const part of repeats?.furtherPasses() ?? []) await check(context, input, new Reading(options, part));
    }
    for await (const entries of reading.batches(textBytes(input.blocks(), () => isCompressed = true))) {
      await writes.add(entries);
      if (writes.failures.length > 0) break;
      showProgress(output, input.share, `${writes.done} keys imported`);
    }
    isRead = writes.failures.length === 0;
  } finally {
    await writes.end();
    clearProgress(output);
    if (writes.done > 0 || isRead) {
      const { form = "", remarks = [] } = reading.reader ?? {};
      output.note(`${form === "" ? "" : `${form}: `}${counted(writes.done, "key")} imported`);
      for (const remark of remarks) output.note(remark);
      if (writes.expiring > 0) output.note(`Keys that expire: ${writes.expiring}`);
    }
    // A stream cannot be read twice, so its checksum is verified only after its values have been written.
    if (isCompressed && !isFile && !isRead && writes.done > 0) {
      output.note(
        "The imported keys and values may be wrong, because the compressed input could not be verified. " +
          "Import an intact copy; a file is verified before anything is written",
      );
    }
  }
  if (writes.failures.length > 0) throw writes.failures[0];
}

/** Reads a file without writing anything. */
async function check({ output, signal }: ShellContext, input: Input, reading: Reading): Promise<void> {
  for await (const _ of reading.batches(textBytes(input.blocks()))) {
    if (signal.aborted) throw new Interrupted("Interrupted; nothing was imported");
    showProgress(output, input.share, "checking the file");
  }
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
  const format = checked("format", /^(?:csv|scan)$/, "csv or scan") as ReadOptions["format"];
  const choices = Object.fromEntries(["skip", "keep"].flatMap((choice) => {
    const parts = checked(choice, /^(?:(?:comments|spaces|total)(?:,|$))+$/, "comments, spaces or total, or a list");
    return parts?.split(",").map((part) => [part, choice]) ?? [];
  }));
  if (format === "scan" && (separator ?? header ?? columns ?? flags.text("skip")) !== null) {
    throw new UsageError("Cannot use --format scan with --separator, --header, --columns or --skip: it is no table");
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

/** A file or standard input. */
class Input implements Disposable {
  readonly #file: Deno.FsFile | null;
  /** Where a regular file starts and ends; null for anything else, which cannot be read again. */
  readonly extent: { readonly start: number; readonly size: number } | null;
  #readBytes = 0;

  private constructor(file: Deno.FsFile | null, extent: { start: number; size: number } | null) {
    this.#file = file;
    this.extent = extent;
  }

  static async open(path: string | undefined): Promise<Input> {
    if (path === undefined) return new Input(null, null);
    const expanded = expandHome(path);
    let file: Deno.FsFile | null = null;
    try {
      file = await Deno.open(expanded);
      const { isFile, isDirectory, size } = await file.stat();
      if (isDirectory) throw new Error("it is a directory");
      return new Input(file, isFile ? { start: await file.seek(0, Deno.SeekMode.Current), size } : null);
    } catch (error) {
      file?.close();
      // `deno task` changes the directory, so a relative path may not be where the user expects.
      throw new CommandFailed(`Cannot read ${resolve(expanded)}: ${error instanceof Error ? error.message : error}`);
    }
  }

  /** How much of it the current pass has read, from 0 to 1; null if its size is unknown. */
  get share(): number | null {
    return this.extent && this.#readBytes / Math.max(1, this.extent.size);
  }

  /** Yields its bytes, those of a regular file from the start. */
  async *blocks(): AsyncGenerator<Uint8Array> {
    if (this.#file === null) return yield* Deno.stdin.readable;
    if (this.extent !== null) await this.#file.seek(this.extent.start, Deno.SeekMode.Start);
    this.#readBytes = 0;
    while (true) {
      const block = new Uint8Array(64 * 1024);
      const length = await this.#file.read(block);
      if (length === null) return;
      this.#readBytes += length;
      yield block.subarray(0, length);
    }
  }

  [Symbol.dispose](): void {
    this.#file?.close();
  }
}
