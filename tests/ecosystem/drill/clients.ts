/**
 * The drill's HTTP clients. They use raw sockets, because `fetch` decides when it reuses, resends and reads.
 *
 * @module
 */
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../support/until.ts";

/** The body of every POST. */
export const body = "first half, second half";

/** A response. Its status is 0 if the connection has ended before it was complete. */
export interface Answer {
  readonly status: number;
  /** Whether the connection may carry another request. */
  readonly isReusable: boolean;
}

/** One HTTP/1.1 connection, with keep-alive. Like a browser, it stays open until the server closes it. */
export class Connection implements Disposable {
  readonly #socket: Socket;
  #received = "";
  #isClosed = false;

  constructor(port: number) {
    this.#socket = connect(port, "127.0.0.1").setEncoding("latin1")
      .on("data", (chunk) => this.#received += chunk)
      .on("error", () => {})
      .on("close", () => this.#isClosed = true);
  }

  /** Sends a POST with the first `length` characters of its body. */
  post(id: string, length = body.length): void {
    const headers = `drill-id: ${id}\r\ncontent-type: text/plain\r\ncontent-length: ${body.length}`;
    this.#begin("POST /drill", `${headers}\r\n\r\n${body.slice(0, length)}`);
  }

  /** Opens an event stream, and waits until `text` has arrived. */
  async stream(path: string, text: string): Promise<void> {
    this.#begin(`GET ${path}`, "accept: text/event-stream\r\n\r\n");
    await until(`"${text}" in a stream`, () => this.#received.includes(text), {
      details: () => this.#received.slice(0, 500),
    });
  }

  /** Opens an event stream, and reads nothing more once `text` has arrived. */
  async stall(path: string, text: string): Promise<void> {
    this.#socket.on("data", () => this.#received.includes(text) && this.#socket.pause());
    await this.stream(path, text);
  }

  send(text: string): void {
    this.#socket.write(text);
  }

  /** Resolves in the turn in which the response is complete, so that a next request leaves no idle time. */
  answer(): Promise<Answer> {
    return new Promise((resolve) => {
      const check = (): void => {
        const answer = answerOf(this.#received);
        if (answer === null && !this.#isClosed) return;
        this.#socket.off("data", check).off("close", check);
        resolve(answer ?? { status: 0, isReusable: false });
      };
      this.#socket.on("data", check).on("close", check);
      check();
    });
  }

  #begin(request: string, rest: string): void {
    this.#received = "";
    this.send(`${request} HTTP/1.1\r\nhost: localhost\r\nconnection: keep-alive\r\n${rest}`);
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }
}

/** Returns null unless the response is complete. */
function answerOf(received: string): Answer | null {
  const start = received.indexOf("\r\n\r\n") + 4;
  if (start < 4) return null;
  const head = received.slice(0, start);
  const length = /^content-length: (\d+)/im.exec(head)?.[1];
  const isComplete = length === undefined ? received.endsWith("\n0\r\n\r\n") : received.length >= start + +length;
  if (!isComplete) return null;
  return { status: Number(head.split(" ")[1]), isReusable: !/^connection: close/im.test(head) };
}

/**
 * A proxy under load. Each of its connections carries one POST after another, and is replaced when it ends. The requests
 * overlap, so there is never a moment without one.
 */
export class BusyProxy implements AsyncDisposable {
  /** The status of each request, by id. */
  readonly statuses = new Map<string, number>();
  readonly #loops: Promise<unknown>;
  readonly #open = new Set<Connection>();
  #isStopped = false;

  constructor(port: number) {
    this.#loops = Promise.all([0, 1, 2, 3].map((at) => sleep(50 * at).then(() => this.#keepBusy(port, `busy${at}`))));
  }

  async #keepBusy(port: number, name: string): Promise<void> {
    let count = 0;
    while (!this.#isStopped) {
      using connection = new Connection(port);
      this.#open.add(connection);
      let answer: Answer;
      do {
        const id = `${name}-${count++}`;
        connection.post(id);
        answer = await connection.answer();
        this.statuses.set(id, answer.status);
      } while (answer.status === 200 && answer.isReusable);
      this.#open.delete(connection);
      await sleep(20);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    for (const connection of this.#open) connection[Symbol.dispose]();
    await this.#loops;
  }
}
