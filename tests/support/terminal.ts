/**
 * Drives a program on a pseudo-terminal, through util-linux's `script`.
 *
 * @module
 */
import { stripVTControlCharacters } from "node:util";
import { until } from "./until.ts";

/** Joins words into a command for `sh`. */
export function shellCommand(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
}

/** A shell on a pseudo-terminal. */
export class Terminal implements AsyncDisposable {
  #raw = "";
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #read: Promise<void>;
  #hasExited = false;

  /** Runs `command` in the repository's root, and keeps the shell's history in `directory`. */
  constructor(command: string, directory: string) {
    this.#process = new Deno.Command("script", {
      args: ["-qfec", command, "/dev/null"],
      cwd: new URL("../../", import.meta.url),
      env: { SHELL: "/bin/sh", TERM: "xterm", XDG_STATE_HOME: directory },
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    this.#read = this.#collect();
  }

  /** The output so far, without control sequences. */
  get shown(): string {
    return this.#shownSince(0);
  }

  /** The output so far, with its control sequences. */
  get raw(): string {
    return this.#raw;
  }

  #shownSince(offset: number): string {
    return stripVTControlCharacters(this.#raw.slice(offset)).replaceAll("\r", "");
  }

  async #collect(): Promise<void> {
    for await (const text of this.#process.stdout.pipeThrough(new TextDecoderStream())) this.#raw += text;
    await this.#process.status;
    this.#hasExited = true;
  }

  /** Types `keys`, and waits until the new output matches `expected`. */
  async type(keys: string, expected: RegExp, timeoutMs?: number): Promise<RegExpExecArray | null> {
    const start = keys === "" ? 0 : this.#raw.length;
    await this.#input.write(new TextEncoder().encode(keys));
    let checkedLength = -1;
    const hasAppeared = (): boolean => {
      if (checkedLength === this.#raw.length) return false;
      checkedLength = this.#raw.length;
      return expected.test(this.#shownSince(start));
    };
    await until(`${expected}`, hasAppeared, {
      ...timeoutMs && { timeoutMs },
      details: () => this.shown.slice(-10_000),
    });
    return expected.exec(this.#shownSince(start));
  }

  /** Types `keys`, by default Ctrl-D, and returns the exit code. */
  async exit(keys = "\x04"): Promise<number> {
    await this.type(keys, /\n/);
    await until("the shell to exit", () => this.#hasExited, { details: () => this.shown });
    return (await this.#process.status).code;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#hasExited) this.#process.kill("SIGKILL");
    await this.#input.close().catch(() => {});
    await this.#read;
  }
}
