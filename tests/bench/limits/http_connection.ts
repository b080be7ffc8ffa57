/**
 * One HTTP connection. Unlike `fetch`, it never reconnects, and can hold back a request's body.
 *
 * @module
 */
import { parseAddress } from "../../../raft/common/ports/network.ts";

export class HttpConnection implements Disposable {
  readonly #socket: Deno.TcpConn;
  readonly #token: string | undefined;
  #unread = "";

  private constructor(socket: Deno.TcpConn, token: string | undefined) {
    this.#socket = socket;
    this.#token = token;
  }

  static async open(address: string, token?: string): Promise<HttpConnection> {
    return new HttpConnection(await Deno.connect(parseAddress(address)), token);
  }

  /** Sends the head of a request, such as "GET /livez". Returns the same as {@link send}. */
  request(line: string, ...headers: string[]): Promise<number | "closed"> {
    if (this.#token !== undefined) headers.push(`Authorization: Bearer ${this.#token}`);
    return this.send([`${line} HTTP/1.1`, "Host: 127.0.0.1", ...headers, "", ""].join("\r\n"));
  }

  /** Sends a string, and returns the status of the next response. */
  async send(text: string): Promise<number | "closed"> {
    const bytes = new TextEncoder().encode(text);
    try {
      for (let at = 0; at < bytes.length;) at += await this.#socket.write(bytes.subarray(at));
      return Number((await this.skipPast(/HTTP\/1\.1 (\d{3})/))[1]);
    } catch (error) {
      const { BrokenPipe, ConnectionReset, UnexpectedEof } = Deno.errors;
      if ([BrokenPipe, ConnectionReset, UnexpectedEof].some((kind) => error instanceof kind)) return "closed";
      throw error;
    }
  }

  /** Reads up to the end of the next match. */
  async skipPast(pattern: RegExp): Promise<RegExpExecArray> {
    const buffer = new Uint8Array(16 * 1024);
    while (true) {
      const match = pattern.exec(this.#unread);
      if (match !== null) {
        this.#unread = this.#unread.slice(match.index + match[0].length);
        return match;
      }
      const size = await this.#socket.read(buffer);
      if (size === null) throw new Deno.errors.UnexpectedEof(`The connection closed before ${pattern}`);
      this.#unread += new TextDecoder().decode(buffer.subarray(0, size));
    }
  }

  [Symbol.dispose](): void {
    this.#socket.close();
  }
}
