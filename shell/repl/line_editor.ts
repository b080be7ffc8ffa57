/**
 * The line editor: node:readline, with fast pastes and a history search. Only this file uses readline's internals.
 *
 * @module
 */
import process from "node:process";
import * as readline from "node:readline";
import { HistorySearch, type Key, maxHistoryLines, type Typed } from "./history.ts";
import { terminalInput } from "./terminal_input.ts";

/** The members of a readline interface that its type declarations omit, or declare as read-only. */
interface Internals {
  line: string;
  cursor: number;
  /** How many rows a redraw moves up to reach the prompt. */
  prevRows: number;
  readonly history: string[];
  /** The recalled entry of the history; -1 for none. */
  historyIndex: number;
  /** False for a key that arrived together with the next one, as in a paste. */
  readonly isCompletionEnabled: boolean;
  _ttyWrite(text: string | undefined, key: Key): void;
  _insertString(text: string): void;
}

/** What the editor asks of the shell, and reports to it. */
export interface EditorHandlers {
  /** Returns the completions of `line`, and the word that they complete. */
  complete(line: string): [string[], string];
  /** Whether `line` ends within a value, where a tab is text. */
  endsInValue(line: string): boolean;
  /** Whether a command is running, so that no prompt is shown. */
  isBusy(): boolean;
  /** Enter was pressed. */
  onLine(line: string): void;
  /** Ctrl-C was pressed. */
  onInterrupt(): void;
  /** Ctrl-D was pressed on an empty line. The editor stays open. */
  onEnd(): void;
  /** The editor or its terminal was closed. */
  onClose(): void;
}

/** Roughly how many characters Deno's readline lays out in a millisecond. */
const charactersPerMs = 1000;

/** What surrounds a paste if another program has left the terminal in bracketed paste mode. */
const pasteMarkers = ["\x1b[200~", "\x1b[201~"];

/** Reads lines from the terminal, which is in raw mode until {@link close}. */
export class LineEditor {
  readonly #handlers: EditorHandlers;
  readonly #interface: readline.Interface;
  readonly #internals: Internals;
  readonly #forwardKey: Internals["_ttyWrite"];
  /** Whole commands, newest first. They replace readline's own history, which records each line. */
  #commands: readonly string[];
  #prompt = "";
  #search: HistorySearch | null = null;
  /** Text that readline has not received yet. */
  #buffered = "";
  #previousSequence = "";
  #flushTimer: ReturnType<typeof setTimeout> | undefined;

  /** `history` has the oldest command first. */
  constructor(history: readonly string[], handlers: EditorHandlers) {
    this.#handlers = handlers;
    this.#commands = history.toReversed();
    this.#interface = readline.createInterface({
      input: terminalInput(),
      output: process.stdout,
      terminal: true,
      history: [...this.#commands],
      historySize: maxHistoryLines,
      // A pasted CRLF is one line break, however long its line takes to process.
      crlfDelay: Infinity,
      completer: handlers.complete,
    });
    speedUpCursorPosition(this.#interface);
    this.#internals = this.#interface as unknown as Internals;
    this.#forwardKey = this.#internals._ttyWrite.bind(this.#internals);
    this.#internals._ttyWrite = (text, key) => this.#press(text, key);
    this.#interface.on("line", (line: string) => {
      handlers.onLine(line);
      this.#internals.history.splice(0, Infinity, ...this.#commands);
    });
    this.#interface.on("SIGINT", handlers.onInterrupt);
    // Ignore Ctrl-Z. It would stop only this process, while a parent such as `deno task` keeps the terminal.
    this.#interface.on("SIGTSTP", () => {});
    // The terminal has rewrapped the line, so the cursor's row must be corrected before readline redraws.
    const onResize = (): void => this.#updateCursorRow();
    process.stdout.prependListener("resize", onResize);
    this.#interface.once("close", () => {
      clearTimeout(this.#flushTimer);
      process.stdout.off("resize", onResize);
      handlers.onClose();
    });
  }

  /** The line being typed. */
  get line(): string {
    return this.#internals.line;
  }

  /** Sets the prompt for the next redraw. */
  setPrompt(prompt: string): void {
    this.#prompt = prompt;
    this.#interface.setPrompt(prompt);
  }

  /** Draws the prompt and the line being typed, from the cursor's row down. */
  draw(): void {
    this.#internals.prevRows = 0;
    this.#interface.prompt(true);
  }

  /** Removes the prompt and the line from the screen, until the next {@link draw}. */
  hide(): void {
    readline.moveCursor(process.stdout, 0, -this.#interface.getCursorPos().rows);
    process.stdout.write("\r\x1b[J");
  }

  /** Discards the line being typed. It stays on the screen, with the cursor at its end. */
  discardLine(): void {
    this.#forwardKey(undefined, { name: "end" });
    this.#internals.line = "";
    this.#internals.cursor = 0;
    this.#internals.historyIndex = -1;
  }

  /** Makes `command` the newest entry of the history. Call this from `onLine`. */
  remember(command: string): void {
    this.#commands = [command, ...this.#commands.filter((other) => other !== command)].slice(0, maxHistoryLines);
  }

  /** Restores the terminal's mode. */
  close(): void {
    this.#interface.close();
  }

  #press(text: string | undefined, key: Key): void {
    if (this.#isPasteMarker(key)) return;
    if (this.#search !== null) return this.#pressInSearch(this.#search, text, key);
    if (text !== undefined && this.#isText(text, key)) {
      if (this.#buffered === "") this.#flushWhenIdle(text.length);
      this.#buffered += text;
      return;
    }
    this.#flush();
    if (isControl(key, "d") && this.line === "") return this.#handlers.onEnd();
    if (!isControl(key, "r") || this.#handlers.isBusy()) return this.#forwardKey(text, key);
    this.#search = new HistorySearch(this.#commands, this.line);
    this.#show(this.#search.shown);
  }

  /** Deno's readline reports a marker as two keys, of which the second is an ordinary `~`. */
  #isPasteMarker({ sequence = "" }: Key): boolean {
    const completesMarker = pasteMarkers.includes(this.#previousSequence + sequence);
    this.#previousSequence = sequence;
    return completesMarker || pasteMarkers.includes(`${sequence}~`);
  }

  #isText(text: string, key: Key): boolean {
    if (key.ctrl || key.meta) return false;
    if (text !== "\t") return /^\P{Cc}+$/u.test(text);
    return !this.#internals.isCompletionEnabled || this.#handlers.endsInValue(this.line + this.#buffered);
  }

  /**
   * Flushes once the buffer stops growing. Each insertion makes readline lay out the whole line, so inserting a paste
   * by character or by chunk takes quadratic time. The input must therefore pause for as long as a layout takes.
   */
  #flushWhenIdle(bufferedLength: number): void {
    this.#flushTimer = setTimeout(() => {
      if (this.#buffered.length === bufferedLength) this.#flush();
      else this.#flushWhenIdle(this.#buffered.length);
    }, (this.line.length + bufferedLength) / charactersPerMs);
  }

  #flush(): void {
    if (this.#buffered === "") return;
    clearTimeout(this.#flushTimer);
    // An empty key press resets readline's state between keys, such as a CR that waits for its LF.
    this.#forwardKey("", {});
    this.#internals._insertString(this.#buffered);
    this.#buffered = "";
    // readline overlooks the rows that an insertion of several characters adds.
    this.#updateCursorRow();
  }

  #updateCursorRow(): void {
    this.#internals.prevRows = this.#interface.getCursorPos().rows;
  }

  #pressInSearch(search: HistorySearch, text: string | undefined, key: Key): void {
    const next = search.press(text, key);
    if (!("end" in next)) return this.#show(next);
    this.#search = null;
    this.#show({ prompt: this.#prompt, line: next.end });
    const isCancelled = key.name === "escape" || isControl(key, "g");
    if (!isCancelled) this.#press(text, key);
  }

  #show({ prompt, line }: Typed): void {
    this.#interface.setPrompt(prompt);
    this.#internals.line = line;
    this.#internals.cursor = line.length;
    this.#interface.prompt(true);
  }
}

/** readline measures each character up to the cursor, several times for one key. This measures once, and ASCII never. */
function speedUpCursorPosition(editor: readline.Interface): void {
  const measure = editor.getCursorPos.bind(editor);
  let last = { text: "", columns: 0, position: { rows: 0, cols: 0 } };
  editor.getCursorPos = () => {
    const text = editor.getPrompt() + editor.line.slice(0, editor.cursor);
    const columns = process.stdout.columns || Infinity;
    if (!/[^ -~]/.test(text)) return { rows: Math.floor(text.length / columns), cols: text.length % columns };
    if (text !== last.text || columns !== last.columns) last = { text, columns, position: measure() };
    return last.position;
  };
}

function isControl(key: Key, name: string): boolean {
  return key.ctrl === true && key.name === name;
}
