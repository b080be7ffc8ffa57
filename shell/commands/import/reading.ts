/**
 * Turns the text of a file into entries. The first lines choose the reader: `json.ts`, `scan_output.ts`, or `table.ts`
 * with a dialect from `dialect.ts`.
 *
 * @module
 */
import { parseJson } from "../../../kv/internal.ts";
import { printable, readLines, TextError } from "../../../raft/internal.ts";
import { CommandFailed } from "../../common/failure.ts";
import { portable } from "./collections.ts";
import { checkLimits, type ImportedEntry, type ImportReader, isComment, lineError, type OnEntry } from "./entries.ts";
import { refuseEnvFile } from "./env.ts";
import { JsonReader } from "./json.ts";
import { findDialect, type ReadOptions } from "./dialect.ts";
import { ImportLimits } from "./limits.ts";
import type { Repeats } from "./repeats.ts";
import { isFilled, isSkipped } from "./rows.ts";
import { isInScanOrder, scanReader, scanSplitter } from "./scan_output.ts";
import { TableReader } from "./table.ts";

/** The head of a file, which chooses its reader, has this many lines besides blanks and comments, or this length. */
const headLines = 100;
const maxHeadLength = 4 * 1024 * 1024;

/** One pass over a file, whose reader finds entries of some kind. */
export abstract class Pass<Entry> {
  /** Null until the head has been read. */
  reader: ImportReader | null = null;
  readonly #options: ReadOptions;
  readonly #head: string[] = [];
  #headLength = 0;
  #headRows = 0;
  #line = 0;
  #entries: Entry[] = [];

  constructor(options: ReadOptions) {
    this.#options = options;
  }

  /** Returns the reader of a file that begins with `head`. It passes each checked entry to `add`. */
  protected abstract readerFor(
    head: readonly string[],
    options: ReadOptions,
    add: (entry: Entry) => void,
  ): ImportReader;

  /** Returns whether a line may be read in parts. `head` ends in its first part, and counts only without a reader. */
  protected readsParts(_head: readonly string[], _options: ReadOptions): boolean {
    return false;
  }

  /**
   * Yields the entries in batches, and throws {@link CommandFailed} at the first fault. A batch is held back until the
   * next has been read, so a short stream, or a truncated line of JSON with a whole store, is refused whole.
   */
  async *batches(text: AsyncIterable<Uint8Array>): AsyncGenerator<readonly Entry[]> {
    const limits = new ImportLimits();
    const onBlock = (block: Uint8Array): void => limits.check(block, this.#line + 1);
    const onPart = (part: string): boolean => this.#readPart(part);
    let held: readonly Entry[] = [];
    try {
      for await (const lines of readLines(text, { keepsCr: true, onBlock, onPart })) {
        for (const line of lines) this.#read(line);
        if (this.#entries.length === 0) continue;
        yield held;
        held = this.#entries;
        this.#entries = [];
      }
    } catch (error) {
      if (!(error instanceof TextError)) throw error;
      throw new CommandFailed(`Cannot import ${this.#options.path ?? "standard input"}: ${printable(error.message)}`);
    }
    if (this.reader !== null || this.#head.some((text) => /[^ \r]/.test(text))) (this.reader ?? this.#readHead()).end();
    yield held.concat(this.#entries);
  }

  #read(text: string): void {
    this.#line++;
    if (this.reader !== null) return this.reader.read(text, this.#line);
    this.#head.push(text);
    this.#headLength += text.length + 1;
    if (!isSkipped(text)) this.#headRows++;
    const hasHeader = this.#line > (this.#options.header ?? 0);
    if (hasHeader && (this.#headRows >= headLines || this.#headLength >= maxHeadLength)) this.#readHead();
  }

  #readPart(text: string): boolean {
    // A carriage return may end a line, which only the end of the file shows.
    if (text.includes("\r") || !this.readsParts([...this.#head, text], this.#options)) return false;
    this.#read(text);
    if (this.reader === null) this.#readHead();
    this.#line--;
    return true;
  }

  #readHead(): ImportReader {
    const head = this.#head.splice(0);
    const reader = this.readerFor(head, this.#options, (entry) => this.#entries.push(entry));
    this.reader = reader;
    head.forEach((text, at) => reader.read(text, at + 1));
    return reader;
  }
}

/** One pass over a file of keys and values. */
export class Reading extends Pass<ImportedEntry> {
  readonly #repeats: Repeats | null;

  constructor(options: ReadOptions, repeats: Repeats | null) {
    super(options);
    this.#repeats = repeats;
  }

  protected readerFor(
    head: readonly string[],
    options: ReadOptions,
    add: (entry: ImportedEntry) => void,
  ): ImportReader {
    return keysReader(head, options, (found, line) => {
      const entry = "openKv" in found ? found : portable(found);
      if (entry === null) return;
      if (!("openKv" in entry)) checkLimits(entry, line);
      this.#repeats?.add(entry, line);
      add(entry);
    });
  }
}

/** A key may start with a bracket too: a hash tag as in `{u}/ada`, or an array as in `["users",1]` before a tab. */
export function startsJson(head: readonly string[]): boolean {
  const text = head.find((text) => isFilled(text) && !isComment(text) && !/^\s*\/\//.test(text)) ?? "";
  if (text.startsWith("[") && parseJson(text) !== undefined) return true;
  return /^\s*[[{]/.test(text) &&
    !/^(?:\{[^\s"',{}]+\}.|\[[^\t{]*\][^\t]*\t|\[[^\s"{\]][^{]*\]\s*[^\s,]*,?)/.test(text);
}

function keysReader(head: readonly string[], options: ReadOptions, onEntry: OnEntry): ImportReader {
  const { format, separator, header, columns, path } = options;
  if (format === "scan") return scanReader(onEntry);
  if (format === "object") return new JsonReader(options, onEntry);
  const mayBeScan = (format ?? columns) === null;
  const isSorted = mayBeScan && !header && (separator ?? "\t") === "\t" && isInScanOrder(head);
  try {
    if ((format ?? separator ?? header ?? columns) === null) {
      if (startsJson(head)) {
        if (isSorted) throw lineError(1, "it may be JSON; remove its tabs");
        return new JsonReader(options, onEntry);
      }
      refuseEnvFile(head, path);
    }
    const dialect = findDialect(head, options, isSorted);
    const isPlain = dialect.separator === "\t" && dialect.names === null && dialect.value === 1 && !dialect.isPadded;
    // Capitals sort first, so a header such as "Name<TAB>Value" above further rows is in order anyway.
    const hasCaptions = dialect.names !== null && head.length > 1 &&
      /^"?\p{Lu}[\p{L} ]*"?\t"?\p{Lu}/u.test(head[0] ?? "");
    if (isSorted && !hasCaptions && !(isPlain && dialect.linesBefore === 0)) {
      const part = dialect.names === null ? "padding or another separator" : "a header";
      throw lineError(1, `it may be data, or begin a table with ${part}; for a table, give --format csv`);
    }
    const rows = isPlain && mayBeScan ? scanSplitter(head.slice(dialect.linesBefore), isSorted) : null;
    return new TableReader(dialect, options, rows, onEntry);
  } catch (error) {
    if (isSorted && error instanceof CommandFailed) error.message += ". For the output of scan, give --format scan";
    throw error;
  }
}
