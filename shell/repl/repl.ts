/**
 * The shell on a terminal: a prompt with line editing, history and completion.
 *
 * Ctrl-C discards the line being typed or cancels the running command, Ctrl-R searches the history, and Ctrl-D exits.
 * Errors and Ctrl-C never exit the shell.
 *
 * @module
 */
import process from "node:process";
import * as readline from "node:readline";
import { commandsFor, promptCommands } from "../commands/table.ts";
import { partsOf } from "./parser.ts";
import { exitOk } from "../common/failure.ts";
import { LineJoiner } from "./line_joiner.ts";
import { LineRunner } from "./line_runner.ts";
import { palette } from "../common/render.ts";
import type { ShellCommand, ShellContext } from "../common/session.ts";
import { terminalInput } from "./terminal_input.ts";

/**
 * Shows asynchronous messages, such as a notice that a node has exited. Once the prompt is open, a message appears
 * above the line being typed and leaves that line intact.
 */
export class Announcer {
  #show: (text: string) => void;

  /** Messages are passed to `show` until {@link redirect} sets another function. */
  constructor(show: (text: string) => void) {
    this.#show = show;
  }

  /** Shows a message. */
  announce(text: string): void {
    this.#show(text);
  }

  /** Replaces the function that shows messages. */
  redirect(show: (text: string) => void): void {
    this.#show = show;
  }
}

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

/** Events from outside the prompt. */
export interface ReplEvents {
  /** Closes the prompt when aborted. */
  readonly leave: AbortSignal;
  /** Messages to show without disturbing the line being typed. */
  readonly announcer: Announcer;
}

/** Runs the prompt until the user exits. */
export function runRepl(context: ShellContext, history: History, events: ReplEvents | null): Promise<number> {
  return new Promise((resolve) => new Repl(context, history, () => resolve(exitOk)).start(events));
}

/**
 * Returns the tab completions for the last word of `line`, in the form that node:readline expects: the candidates, and
 * the word that they complete.
 */
export function complete(line: string, recentKeys: Iterable<string>, commands = promptCommands): [string[], string] {
  const words = line.trimStart().split(/\s+/);
  const last = words.at(-1) ?? "";
  const candidates = words.length === 1 ? firstWords(commands) : following(words.slice(0, -1), recentKeys, commands);
  return [candidates.filter((word) => word.startsWith(last)).sort().map((word) => `${word} `), last];
}

function firstWords(commands: readonly ShellCommand[]): string[] {
  return [...new Set(commands.map(({ name }) => name.split(" ")[0] ?? ""))];
}

/** Returns the words that can follow `words`: subcommands, options, an option's values, or a first argument. */
function following(
  words: readonly string[],
  recentKeys: Iterable<string>,
  commands: readonly ShellCommand[],
): readonly string[] {
  const line = words.join(" ");
  const command = commands.findLast(({ name }) => `${line} `.startsWith(`${name} `));
  const { name = "", arguments: expected = "", options = [], choices = {} } = command ?? {};
  const flags = options.map(([definition]) => definition);
  /**
   * Returns the values to suggest for an option or an argument, given its definition. For example, the values for
   * `<level:string:consistency>` are listed in `choices.consistency`.
   */
  const choicesIn = (definition: string): readonly string[] =>
    choices[/^[^>]*:string:([\w-]+)/.exec(definition)?.[1] ?? ""] ?? [];
  const values = choicesIn(flags.find((definition) => definition.startsWith(`${words.at(-1)} `)) ?? "");
  if (values.length > 0) return values;
  const others = [...partsOf(line, commands), ...flags.map((definition) => definition.split(" ")[0] ?? "")];
  if (line !== name) return others;
  // Suggest recently used store keys. Skip keys that need quotes: the user types the opening quote first, so the typed
  // word would never be a prefix of the key.
  if (/^[<[]key\b/.test(expected)) others.push(...[...recentKeys].filter((key) => /^[^\s"'\\]+$/.test(key)));
  if (expected.startsWith("[command")) others.push(...firstWords(commands));
  return [...others, ...choicesIn(expected)];
}

/** A key press, as node:readline describes it. */
interface Key {
  readonly name?: string | undefined;
  readonly ctrl?: boolean | undefined;
  readonly meta?: boolean | undefined;
}

/** An input line and its prompt. */
interface Typed {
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

/** The internals of node:readline that the history search needs. Readline's type declarations do not expose them. */
interface Terminal {
  line: string;
  cursor: number;
  readonly history?: readonly string[];
  _ttyWrite?: (text: string | undefined, key: Key) => void;
}

const prompt = "balsa> ";
/** The prompt for the continuation lines of a JSON value that spans several lines. */
const continuationPrompt = "  ...> ";

class Repl {
  readonly #context: ShellContext;
  readonly #history: History;
  readonly #leave: () => void;
  readonly #runner: LineRunner;
  readonly #interface: readline.Interface;
  readonly #joiner = new LineJoiner();
  /** Commands that the user has entered while another command is running. */
  readonly #pending: string[] = [];
  #inFlight: AbortController | null = null;
  #isClosed = false;

  constructor(context: ShellContext, history: History, leave: () => void) {
    this.#context = context;
    this.#history = history;
    this.#leave = leave;
    this.#runner = new LineRunner(context);
    this.#interface = readline.createInterface({
      input: terminalInput(),
      output: process.stdout,
      terminal: true,
      prompt,
      // readline expects the newest line first.
      history: [...history.lines].reverse(),
      historySize: maxHistoryLines,
      removeHistoryDuplicates: true,
      completer: (line: string) =>
        this.#joiner.unfinished === "" ? complete(line, context.recentKeys, commandsFor(context)) : [[], line],
    });
  }

  start(events: ReplEvents | null): void {
    this.#interface.on("line", (line: string) => this.#onLine(line));
    // readline pauses its input when the shell is resumed after Ctrl-Z.
    this.#interface.on("SIGCONT", () => this.#interface.resume());
    this.#interface.on("SIGINT", () => this.#interrupt());
    this.#interface.on("close", () => this.#close());
    events?.leave.addEventListener("abort", () => this.#interface.close(), { once: true });
    events?.announcer.redirect((text) => this.#announce(text));
    this.#searchOnRequest();
    this.#interface.prompt();
  }

  get #prompt(): string {
    return this.#joiner.unfinished === "" ? prompt : continuationPrompt;
  }

  #onLine(line: string): void {
    const command = this.#joiner.add(line);
    this.#interface.setPrompt(this.#prompt);
    if (command === null) {
      if (this.#inFlight === null) this.#interface.prompt();
      return;
    }
    this.#history.add(command.replace(/\n\s*/g, " "));
    this.#pending.push(command);
    if (this.#inFlight === null) void this.#runPending();
  }

  /** Binds Ctrl-R to the history search. While a search is active, it receives all key presses. */
  #searchOnRequest(): void {
    const terminal = this.#interface as unknown as Terminal;
    const write = terminal._ttyWrite?.bind(terminal);
    if (write === undefined) return;
    let search: HistorySearch | null = null;
    const show = (shown: Typed): void => {
      this.#interface.setPrompt(shown.prompt);
      terminal.line = shown.line;
      terminal.cursor = shown.line.length;
      this.#interface.prompt(true);
    };
    terminal._ttyWrite = (text, key) => {
      if (search === null) {
        if (!(key.ctrl && key.name === "r") || this.#inFlight !== null) return write(text, key);
        search = new HistorySearch(terminal.history ?? [], terminal.line);
        return show(search.shown);
      }
      const next = search.press(text, key);
      if (!("end" in next)) return show(next);
      search = null;
      show({ prompt: this.#prompt, line: next.end });
      const isCancelled = key.name === "escape" || (key.ctrl && key.name === "g");
      if (!isCancelled) write(text, key);
    };
  }

  async #runPending(): Promise<void> {
    for (let line = this.#pending.shift(); line !== undefined; line = this.#pending.shift()) {
      this.#inFlight = new AbortController();
      this.#context.signal = this.#inFlight.signal;
      await this.#runner.run(line);
      if (this.#context.isLeaving) this.#interface.close();
      if (this.#isClosed) break;
    }
    this.#inFlight = null;
    if (this.#isClosed) this.#leave();
    else this.#interface.prompt(true); // Keeps the type-ahead and the cursor position.
  }

  /** Shows a message above the line being typed. */
  #announce(text: string): void {
    this.#context.output.control("\r\x1b[K");
    this.#context.output.note(palette(this.#context.output.colors).bad(text));
    if (this.#inFlight === null && !this.#isClosed) this.#interface.prompt(true);
  }

  #interrupt(): void {
    const wasUnfinished = this.#joiner.take() !== "";
    this.#interface.setPrompt(prompt);
    if (this.#inFlight !== null) {
      this.#pending.length = 0;
      this.#inFlight.abort();
      return;
    }
    const colors = palette(this.#context.output.colors);
    const isEmpty = this.#interface.line === "" && !wasUnfinished;
    this.#context.output.control(isEmpty ? `\n${colors.faint("Use Ctrl-D or exit to quit")}\n` : "^C\n");
    // Clear the input line: move to its end, then delete back to its start.
    this.#interface.write(null, { ctrl: true, name: "e" });
    this.#interface.write(null, { ctrl: true, name: "u" });
    this.#interface.prompt();
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (!this.#context.isLeaving) this.#context.output.control("\n");
    if (this.#inFlight === null) this.#leave();
    else this.#inFlight.abort();
  }
}
