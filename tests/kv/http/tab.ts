/**
 * A browser's tab on a response of `eventStream`, and checks of what it leaves behind.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { LiveQuery, LiveResult } from "../../../kv/collections/mod.ts";
import { eventStream } from "../../../kv/http/mod.ts";
import { clerkWatchWaitMs } from "../../../kv/limits.ts";
import type { Clerk, ShardClerk, WatchEvent, WatchTarget } from "../../../kv/mod.ts";
import type { Store } from "../../streams/stores.ts";
import { until } from "../../support/until.ts";

export type AnyClerk = Clerk | ShardClerk;
type Target = WatchTarget | LiveQuery<unknown>;

export const retry = "retry: 1000\n\n";
/** In a sharded store, these keys lie in one shard. */
export const tagged = { prefix: "{s}/" };
/** An outage is noticed after a poll's wait and the Clerk's timeout. */
export const noticeMs = clerkWatchWaitMs + 10_000 + 100;

export function respond(clerk: AnyClerk, target: Target = tagged, lastId?: string, method = "GET"): Response {
  const headers: Record<string, string> = lastId === undefined ? {} : { "last-event-id": lastId };
  const request = new Request("http://localhost/events", { method, headers });
  const response = "next" in target ? eventStream(target, request) : eventStream(clerk, target, request);
  assertEquals([response.status, response.headers.get("content-type")], [200, "text/event-stream; charset=utf-8"]);
  return response;
}

/** Reads a stream in the background, as a browser does. */
export class Tab {
  text = "";
  hasEnded = false;
  readonly #clerk: AnyClerk;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;

  constructor(clerk: AnyClerk, target: Target = tagged, lastId?: string) {
    this.#clerk = clerk;
    this.#reader = respond(clerk, target, lastId).body!.getReader();
    void this.#read();
  }

  get ids(): string[] {
    return [...this.text.matchAll(/^id: (.*)$/gm)].map(([, id]) => id!);
  }

  /** Each message in short, such as "snapshot a=1" or "a=2 -b". A live query's is its ids, such as "a b". */
  get messages(): string[] {
    const brief = (event: WatchEvent): string => {
      if (event.kind === "snapshot") {
        return ["snapshot", ...event.entries.map((it) => `${it.key}=${it.value}`)].join(" ");
      }
      return event.kind === "put" ? `${event.key}=${event.value}` : `-${event.key}`;
    };
    const data = [...this.text.matchAll(/^data: (.*)$/gm)].map(([, json]) => JSON.parse(json!));
    const partsOf = (message: WatchEvent[] | LiveResult<{ id: string }>): string[] =>
      "records" in message ? message.records.map(({ id }) => id) : message.map(brief);
    return data.map((message) => partsOf(message).join(" ").replaceAll(tagged.prefix, ""));
  }

  async receive(count: number): Promise<string[]> {
    await until(`${count} messages`, () => this.messages.length >= count, { clock: this.#clerk.clock, intervalMs: 20 });
    return this.messages;
  }

  close(): Promise<void> {
    return this.#reader.cancel();
  }

  async #read(): Promise<void> {
    for (let chunk = await this.#reader.read(); !chunk.done; chunk = await this.#reader.read()) {
      this.text += new TextDecoder().decode(chunk.value);
    }
    this.hasEnded = true;
  }
}

/** Returns a function that counts the timers that the Clerk's clock has got since, and that are still pending. */
export function countTimers({ clock }: AnyClerk): () => number {
  const pending = new Set<object>();
  const after = clock.after.bind(clock);
  clock.after = (delayMs, action) => {
    const timer = after(delayMs, () => {
      pending.delete(timer);
      action();
    });
    const cancel = timer.cancel.bind(timer);
    pending.add(timer);
    return Object.assign(timer, {
      cancel(): void {
        pending.delete(timer);
        cancel();
      },
    });
  };
  return () => pending.size;
}

export async function assertNoWatch({ simulation, watches }: Store): Promise<void> {
  // A poll cannot be withdrawn, and runs out at the server.
  await simulation.sleep(clerkWatchWaitMs + 100);
  assertEquals(await watches(), 0);
}
