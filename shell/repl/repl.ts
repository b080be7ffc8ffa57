/**
 * The shell on a terminal: a prompt with line editing, history and completion.
 *
 * Ctrl-C discards the line being typed or cancels the running command, Ctrl-R searches the history, and Ctrl-D exits
 * after the queued commands. Errors never exit the shell.
 *
 * @module
 */
import { commandsFor } from "../commands/table.ts";
import { complete } from "./completion.ts";
import type { History } from "./history.ts";
import { LineEditor } from "./line_editor.ts";
import { exitOk } from "../common/failure.ts";
import { LineJoiner } from "./line_joiner.ts";
import { LineRunner } from "./line_runner.ts";
import { counted, cut, palette } from "../common/render.ts";
import type { ShellContext } from "../common/session.ts";
import { onOneLine } from "./tokenize.ts";

/**
 * Shows asynchronous messages, such as a notice that a node has exited. Once the prompt is open, a message appears
 * above the line being typed and leaves that line intact.
 */
export interface Announcer {
  /** Shows a message. The prompt replaces this function when it opens. */
  announce: (text: string) => void;
}

/** Events from outside the prompt. */
export interface ReplEvents {
  /** Closes the prompt when aborted. */
  readonly leave: AbortSignal;
  /** Messages to show without disturbing the line being typed. */
  readonly announcer: Announcer;
}

/** Runs the prompt until the user exits. */
export function runRepl(context: ShellContext, history: History, events: ReplEvents): Promise<number> {
  return new Promise((resolve) => new Repl(context, history, () => resolve(exitOk)).start(events));
}

const prompt = "balsa> ";
/** The prompt for the continuation lines of a value that spans several lines. */
const continuationPrompt = "  ...> ";

class Repl {
  readonly #context: ShellContext;
  readonly #history: History;
  readonly #leave: () => void;
  readonly #runner: LineRunner;
  readonly #editor: LineEditor;
  readonly #joiner = new LineJoiner();
  /** Commands that the user has entered while another command is running. */
  readonly #pending: string[] = [];
  #inFlight: AbortController | null = null;
  /** Whether Ctrl-D has ended the input. The editor stays open for Ctrl-C until the queue is empty. */
  #hasInputEnded = false;
  #isClosed = false;

  constructor(context: ShellContext, history: History, leave: () => void) {
    this.#context = context;
    this.#history = history;
    this.#leave = leave;
    this.#runner = new LineRunner(context);
    this.#editor = new LineEditor(history.lines, {
      complete: (line) => complete(line, context.recentKeys, commandsFor(context)),
      endsInValue: (line) => this.#joiner.unfinished !== "" || new LineJoiner().add(line) === null,
      isBusy: () => this.#inFlight !== null,
      onLine: (line) => this.#onLine(line),
      onInterrupt: () => this.#interrupt(),
      onEnd: () => this.#endInput(),
      onClose: () => this.#onClose(),
    });
  }

  start(events: ReplEvents): void {
    events.leave.addEventListener("abort", () => this.#editor.close(), { once: true });
    events.announcer.announce = (text) => this.#announce(text);
    this.#editor.setPrompt(prompt);
    this.#editor.draw();
  }

  #onLine(line: string): void {
    if (this.#hasInputEnded) return this.#context.output.note("The line was not run, because it follows Ctrl-D");
    const command = this.#joiner.add(line);
    this.#editor.setPrompt(command === null ? continuationPrompt : prompt);
    if (command === null || command.trim() === "") {
      if (this.#inFlight === null) this.#editor.draw();
      return;
    }
    const entry = onOneLine(command);
    this.#history.add(entry);
    this.#editor.remember(entry);
    this.#pending.push(command);
    if (this.#inFlight === null) void this.#runPending();
  }

  async #runPending(): Promise<void> {
    for (let line = this.#pending.shift(); line !== undefined; line = this.#pending.shift()) {
      this.#inFlight = new AbortController();
      this.#context.signal = this.#inFlight.signal;
      await this.#runner.run(line);
      if (this.#context.isLeaving) this.#editor.close();
      if (this.#isClosed) break;
    }
    this.#inFlight = null;
    if (this.#isClosed) this.#leave();
    else if (this.#hasInputEnded) this.#editor.close();
    else this.#editor.draw();
  }

  /** Shows a message above the line being typed. */
  #announce(text: string): void {
    const isPrompting = this.#inFlight === null && !this.#isClosed;
    if (isPrompting) this.#editor.hide();
    else this.#context.output.control("\r\x1b[K");
    this.#reportError(text);
    if (isPrompting) this.#editor.draw();
  }

  #reportError(text: string): void {
    this.#context.output.note(palette(this.#context.output.colors).bad(text));
  }

  #interrupt(): void {
    const { output } = this.#context;
    const discarded = this.#joiner.take() + this.#editor.line;
    this.#editor.discardLine();
    this.#editor.setPrompt(prompt);
    if (discarded !== "") output.control("^C\n");
    if (this.#inFlight !== null) return this.#cancelCommands();
    if (discarded === "") output.control(`\n${palette(output.colors).faint("Use Ctrl-D or exit to quit")}\n`);
    this.#editor.draw();
  }

  #cancelCommands(): void {
    const dropped = this.#pending.splice(0).length;
    if (dropped > 0) this.#announce(`${counted(dropped, "queued command was", "queued commands were")} not run`);
    this.#inFlight?.abort();
  }

  #endInput(): void {
    this.#hasInputEnded = true;
    if (this.#inFlight === null) return this.#editor.close();
    this.#announce(`Exiting after ${counted(this.#pending.length + 1, "command")}; press Ctrl-C to exit now`);
  }

  #onClose(): void {
    this.#isClosed = true;
    if (!this.#context.isLeaving) this.#context.output.control("\n");
    const opener = this.#joiner.isInQuote ? "quote" : "JSON value";
    const [firstLine = ""] = this.#joiner.take().split("\n", 1);
    if (firstLine !== "") this.#reportError(`Not run, because its ${opener} is never closed: ${cut(firstLine, 60)}`);
    if (this.#inFlight === null) this.#leave();
    else this.#cancelCommands();
  }
}
