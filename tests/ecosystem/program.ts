/**
 * A user's program in a subprocess. If it is a web server, it listens on the port in its variable `PORT`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { until } from "../support/until.ts";

export class Program implements AsyncDisposable {
  /** Standard output and standard error so far. */
  output = "";
  readonly #child: Deno.ChildProcess;
  readonly #port: number;
  #code: number | undefined;

  constructor([program = "", ...args]: readonly string[], cwd: string, env: Record<string, string> = {}) {
    const streams = { stdin: "null", stdout: "piped", stderr: "piped" } as const;
    this.#child = new Deno.Command(program, { args, cwd, env: { NO_COLOR: "1", ...env }, ...streams }).spawn();
    this.#port = Number(env.PORT);
    const reading = [this.#child.stdout, this.#child.stderr].map(async (stream) => {
      for await (const text of stream.pipeThrough(new TextDecoderStream())) this.output += text;
    });
    Promise.all([this.#child.status, ...reading]).then(([{ code }]) => this.#code = code);
  }

  /** Asserts that the program exits with code 0, and returns its output. */
  async succeeds(): Promise<string> {
    await using _ = this;
    assertEquals(await this.#exit(900_000), 0, this.output);
    return this.output;
  }

  /** Opens a connection without sending a request, as browsers do. It must not prevent the program's exit. */
  connect(): Promise<Deno.Conn> {
    return Deno.connect({ hostname: "127.0.0.1", port: this.#port });
  }

  /** Waits until the port accepts connections. */
  listens(): Promise<void> {
    const accepts = () => this.connect().then((socket) => (socket.close(), true), () => false);
    return until("the web server", accepts, { intervalMs: 50, details: () => this.output });
  }

  async fetch(path: string, init?: RequestInit): Promise<{ status: number; headers: Headers; text: string }> {
    const response = await fetch(`http://127.0.0.1:${this.#port}${path}`, init);
    return { status: response.status, headers: response.headers, text: await response.text() };
  }

  /** Sends a signal, and returns the exit code. */
  stop(signal: Deno.Signal): Promise<number | undefined> {
    if (this.#code === undefined) this.#child.kill(signal);
    return this.#exit(30_000);
  }

  async #exit(timeoutMs: number): Promise<number | undefined> {
    await until("the exit", () => this.#code !== undefined, { timeoutMs, intervalMs: 50, details: () => this.output });
    return this.#code;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("SIGKILL");
  }
}
