/**
 * A process that a test observes and signals while it runs.
 *
 * @module
 */
import { until } from "./until.ts";

/** A running program. Disposal kills it. */
export class Subprocess implements AsyncDisposable {
  readonly process: Deno.ChildProcess;
  /** Standard output and standard error so far. */
  printed = "";
  /** Standard output alone. */
  output = "";
  readonly #hasInput: boolean;
  #code: number | null = null;
  /** The number of characters of {@link output} that {@link line} has returned. */
  #consumed = 0;

  /** Starts a program, by default without standard input. */
  constructor(
    [program = "", ...args]: readonly string[],
    options: Pick<Deno.CommandOptions, "cwd" | "env" | "stdin"> = {},
  ) {
    this.process = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "piped", ...options })
      .spawn();
    this.#hasInput = options.stdin === "piped";
    const read = async (stream: ReadableStream<BufferSource>): Promise<void> => {
      for await (const text of stream.pipeThrough(new TextDecoderStream())) {
        this.printed += text;
        if (stream === this.process.stdout) this.output += text;
      }
    };
    void Promise.all([this.process.status, read(this.process.stdout), read(this.process.stderr)])
      .then(([{ code }]) => this.#code = code);
  }

  /** Whether the program, or a process that shares its output, is still running. */
  get isRunning(): boolean {
    return this.#code === null;
  }

  /** Waits until `condition` holds. On timeout, the error includes what the program has printed. */
  async until(what: string, condition: () => boolean | Promise<boolean>, timeoutMs = 60_000): Promise<void> {
    await until(what, condition, { timeoutMs, details: () => this.printed });
  }

  /** Waits until the program has printed `text`. */
  async prints(text: string): Promise<void> {
    await this.until(`the output ${JSON.stringify(text)}`, () => this.printed.includes(text));
  }

  /** Returns the next line of standard output, or null if the program exits without another. */
  async line(): Promise<string | null> {
    const lineEnd = (): number => this.output.indexOf("\n", this.#consumed);
    await this.until("a line", () => lineEnd() >= 0 || !this.isRunning);
    if (lineEnd() < 0) return null;
    const line = this.output.slice(this.#consumed, lineEnd());
    this.#consumed += line.length + 1;
    return line;
  }

  /** Waits until the program, and all processes that share its output, have exited. Returns the exit code. */
  async exit(timeoutMs?: number): Promise<number | null> {
    await this.until("the program to exit", () => !this.isRunning, timeoutMs);
    return this.#code;
  }

  /** Sends a signal, unless the program has exited. */
  signal(signal: Deno.Signal): void {
    try {
      this.process.kill(signal);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
    }
  }

  /** Sends a signal, and returns the exit code. */
  stop(signal: Deno.Signal): Promise<number | null> {
    this.signal(signal);
    return this.exit(30_000);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGKILL");
    if (this.#hasInput) await this.process.stdin.close().catch(() => {});
    await this.exit();
  }
}
