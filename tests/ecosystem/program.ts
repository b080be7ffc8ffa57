/**
 * A user's program in a subprocess. If it is a web server, it listens on the port in its variable `PORT`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Subprocess } from "../support/subprocess.ts";

export class Program extends Subprocess {
  readonly #port: number;

  constructor(command: readonly string[], cwd: string, env: Record<string, string> = {}) {
    super(command, { cwd, env: { NO_COLOR: "1", ...env } });
    this.#port = Number(env.PORT);
  }

  /** Asserts that the program exits with code 0, and returns what it has printed. */
  async succeeds(): Promise<string> {
    await using stack = new AsyncDisposableStack();
    stack.use(this);
    assertEquals(await this.exit(900_000), 0, this.printed);
    return this.printed;
  }

  /** Opens a connection without sending a request, as browsers do. It must not prevent the program's exit. */
  connect(): Promise<Deno.Conn> {
    return Deno.connect({ hostname: "127.0.0.1", port: this.#port });
  }

  /** Waits until the port accepts connections. */
  listens(): Promise<void> {
    const accepts = () => this.connect().then((socket) => (socket.close(), true), () => false);
    return this.until("the web server", accepts);
  }

  async fetch(path: string, init?: RequestInit): Promise<{ status: number; headers: Headers; text: string }> {
    const response = await fetch(`http://127.0.0.1:${this.#port}${path}`, init);
    return { status: response.status, headers: response.headers, text: await response.text() };
  }
}
