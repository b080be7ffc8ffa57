/**
 * The prompt's history: its file, and the search with Ctrl-R.
 *
 * @module
 */

/** Maximum number of history lines. Older lines are dropped when the history file is read. */
export const maxHistoryLines = 1000;

/**
 * Returns the history file's path according to the XDG base directory specification, or null if the user has no home
 * directory.
 */
export function historyFile(environment: (name: string) => string | undefined): string | null {
  const state = environment("XDG_STATE_HOME");
  if (state !== undefined && state.startsWith("/")) return `${state}/balsa/history`;
  const home = environment("HOME") ?? environment("USERPROFILE");
  return home === undefined || home === "" ? null : `${home}/.local/state/balsa/history`;
}

/**
 * The command history. It is stored in a file, oldest line first. Several shells may append to the file concurrently.
 * If the file cannot be read or written, the shell works without it.
 */
export class History {
  readonly #path: string | null;
  /** The lines from earlier shell sessions, oldest first. */
  readonly lines: readonly string[];

  private constructor(path: string | null, lines: readonly string[]) {
    this.#path = path;
    this.lines = lines;
  }

  /** Reads the file, creating it (mode 0600) and its directory (0700) if missing. */
  static open(path: string | null): History {
    if (path === null) return new History(null, []);
    let lines: string[];
    try {
      lines = Deno.readTextFileSync(path).split("\n").filter((line) => line !== "");
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) return new History(null, []);
      lines = [];
    }
    try {
      Deno.mkdirSync(path.slice(0, path.lastIndexOf("/")), { recursive: true, mode: 0o700 });
      const kept = lines.slice(-maxHistoryLines);
      if (kept.length < lines.length || kept.length === 0) {
        Deno.writeTextFileSync(path, kept.map((line) => `${line}\n`).join(""), { mode: 0o600 });
      }
      return new History(path, kept);
    } catch {
      return new History(null, lines);
    }
  }

  /** Adds a line to the file. */
  add(line: string): void {
    if (this.#path === null || line.trim() === "") return;
    try {
      Deno.writeTextFileSync(this.#path, `${line}\n`, { append: true, mode: 0o600 });
    } catch {
      // The disk is full or the directory was deleted. The line is not saved.
    }
  }
}

/** A key press, as node:readline describes it. */
export interface Key {
  readonly sequence?: string | undefined;
  readonly name?: string | undefined;
  readonly ctrl?: boolean | undefined;
  readonly meta?: boolean | undefined;
}

/** An input line and its prompt. */
export interface Typed {
  readonly prompt: string;
  readonly line: string;
}

/** Searches the history backwards, as Ctrl-R does in Unix shells. */
export class HistorySearch {
  readonly #lines: readonly string[];
  /** The input line before the search started. */
  readonly #line: string;
  #query = "";
  #at = -1;

  /** `lines` is the history, newest first. */
  constructor(lines: readonly string[], line: string) {
    this.#lines = lines;
    this.#line = line;
  }

  /** The prompt and the line to display. */
  get shown(): Typed {
    const found = this.#lines[this.#at];
    const isMissing = this.#query !== "" && found === undefined;
    return {
      prompt: `${isMissing ? "no line with" : "search"} "${this.#query}": `,
      line: found ?? (isMissing ? "" : this.#line),
    };
  }

  /**
   * Handles a key press. Returns the prompt and the line to display. If the key press ends the search, returns the
   * new input line as `end`.
   */
  press(text: string | undefined, { name, ctrl = false, meta = false }: Key): Typed | { readonly end: string } {
    if (ctrl && name === "r") this.#find(this.#at + 1);
    else if (name === "backspace") {
      this.#query = this.#query.slice(0, -1);
      this.#find(0);
    } else if (name === "escape" || (ctrl && name === "g")) return { end: this.#line };
    else if (text !== undefined && !ctrl && !meta && /^\P{Cc}+$/u.test(text)) {
      this.#query += text;
      this.#find(Math.max(0, this.#at));
    } else return { end: this.shown.line };
    return this.shown;
  }

  #find(from: number): void {
    const older = this.#query === ""
      ? -1
      : this.#lines.findIndex((line, at) => at >= from && line.includes(this.#query));
    // If there is no older match, Ctrl-R keeps the current one.
    if (older !== -1 || !this.#lines[this.#at]?.includes(this.#query) || this.#query === "") this.#at = older;
  }
}
