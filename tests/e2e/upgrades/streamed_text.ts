/**
 * A load for a rolling upgrade: the clients of two releases write text in many scripts, and a page follows them through
 * an `eventStream`.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { eventStream } from "../../../kv/http/mod.ts";
import { Clerk, type WatchEvent } from "../../../mod.ts";
import { scripts, textOfBytes } from "../../support/scripts.ts";
import { until } from "../../support/until.ts";

const prefix = "text/";
/** On both sides of the sizes at which a node handles text differently. */
const sizes = [40, 201, 1_000, 8_193];
/** The page reconnects after this many messages, so it also resumes while a node is down. */
const messagesPerConnection = 50;

/** Each writer has its own key, so the page must see exactly its acknowledged values, in their order. */
export class StreamedText implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly #errors: unknown[] = [];
  /** The values of each key. */
  readonly #acknowledged = new Map<string, string[]>();
  readonly #seen: WatchEvent[] = [];
  readonly #clerks: readonly Clerk[];
  readonly #following: Promise<unknown>;
  readonly #writing: Promise<unknown>;
  #writes = 0;
  #connections = 0;
  #lastId: string | null = null;
  #isOver = false;

  constructor(servers: readonly string[], EarlierClerk: typeof Clerk) {
    const local = { hostname: "127.0.0.1", port: 0, onListen() {} };
    const web = this.#stack.use(Deno.serve(local, (request): Response => eventStream(clerk, { prefix }, request)));
    // It closes first, which ends the stream that the web server waits for. An aborted `fetch` may stay connected.
    const clerk = this.#stack.use(new Clerk(servers));
    this.#clerks = [clerk, this.#stack.use(new EarlierClerk(servers))];
    this.#following = this.#follow(`http://127.0.0.1:${web.addr.port}/`).catch((error) => this.#errors.push(error));
    this.#writing = this.#untilSeen(0)
      .then(() => Promise.all(this.#clerks.map((one, at) => this.#write(one, `${prefix}ключ😀${at}`))))
      .catch((error) => this.#errors.push(error));
  }

  /** Waits until the page has seen more writes than have been made so far, and has resumed. */
  async untilProgress(): Promise<void> {
    await this.#untilSeen(this.#writes + messagesPerConnection);
  }

  /** Stops writing, checks the stream and the stored values, and returns a summary. */
  async finish(): Promise<string> {
    this.#isOver = true;
    await this.#writing;
    await this.#untilSeen(this.#writes);
    const [first, ...changes] = this.#seen;
    assertEquals(first?.kind === "snapshot" && first.entries, []);
    const puts = changes.filter((event) => event.kind === "put");
    assertEquals([changes.length, puts.length], [this.#writes, this.#writes], "one event for each write");
    for (const [key, values] of this.#acknowledged) {
      assert(values.length > scripts.length * sizes.length, `only ${values.length} writes of ${key}`);
      const ofKey = puts.filter((event) => event.key === key);
      for (const [at, value] of values.entries()) assertEquals(ofKey[at]?.value, value, `write ${at} of ${key}`);
      for (const clerk of this.#clerks) assertEquals(await clerk.get(key), values.at(-1));
    }
    return `${this.#writes} writes of text, each seen once by a page that connected ${this.#connections} times`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#writing;
    await this.#stack.disposeAsync();
    await this.#following;
  }

  /** Follows each put with two appends in other scripts. */
  async #write(clerk: Clerk, key: string): Promise<void> {
    const values: string[] = [];
    this.#acknowledged.set(key, values);
    for (let serial = 0; !this.#isOver; serial++) {
      const bytes = sizes[Math.floor(serial / scripts.length) % sizes.length]!;
      const text = textOfBytes(`${scripts[serial % scripts.length]}${serial}`, bytes);
      const isPut = serial % 3 === 0;
      await (isPut ? clerk.put(key, text) : clerk.append(key, text));
      values.push(isPut ? text : values.at(-1) + text);
      this.#writes++;
    }
  }

  /** Reads as an `EventSource` does. */
  async #follow(url: string): Promise<void> {
    while (!this.#stack.disposed) {
      this.#connections++;
      const headers = this.#lastId === null ? {} : { "last-event-id": this.#lastId };
      const { body } = await fetch(url, { headers });
      await this.#read(body!.pipeThrough(new TextDecoderStream()));
    }
  }

  /** Drops whatever has arrived after the last message of the connection. */
  async #read(stream: ReadableStream<string>): Promise<void> {
    let rest = "";
    let count = 0;
    for await (const text of stream) {
      const blocks = (rest + text).split("\n\n");
      rest = blocks.pop() ?? "";
      for (const block of blocks) {
        const [, id, data] = /^id: (.+)\ndata: (.*)$/m.exec(block) ?? [];
        if (id === undefined || data === undefined) continue;
        this.#lastId = id;
        this.#seen.push(...JSON.parse(data));
        if (++count === messagesPerConnection) return;
      }
    }
  }

  async #untilSeen(writes: number): Promise<void> {
    await until(`the page to see its snapshot and ${writes} writes`, () => {
      assertEquals(this.#errors, []);
      const snapshots = this.#seen.filter(({ kind }) => kind === "snapshot");
      assert(snapshots.length <= 1, "the stream must resume without a new snapshot");
      return this.#seen.length > writes;
    }, { timeoutMs: 30_000, details: () => `it has seen ${this.#seen.length} events` });
  }
}
