/**
 * Serves `eventStream` with this runtime's own web server. `contracts.ts` runs these tests on each runtime.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline, Readable } from "node:stream";
import { eventStream } from "../../kv/http/mod.ts";
import { type Clerk, KvServer } from "../../mod.ts";
import { until } from "../support/until.ts";

type Handler = (request: Request) => Response;

interface WebServer {
  readonly port: number;
  /** Stops listening, and waits for the responses in flight. */
  shutdown(): Promise<unknown>;
}

const hostname = "127.0.0.1";
const scores = { prefix: "scores/" };
/** The bundle for other runtimes defines `Deno.test`. */
const isDeno = globalThis.Deno?.serve !== undefined;

async function serve(handler: Handler): Promise<WebServer> {
  if (isDeno) {
    const web = Deno.serve({ hostname, port: 0, onListen() {} }, handler);
    return { port: web.addr.port, shutdown: () => web.shutdown() };
  }
  if ("Bun" in globalThis) {
    const web = Reflect.get(globalThis, "Bun").serve({ hostname, port: 0, fetch: handler });
    return { port: web.port, shutdown: () => web.stop() };
  }
  const web = createServer(({ method = "GET", headers }, out) => {
    const response = handler(new Request(`http://${hostname}/`, { method, headers: headers as HeadersInit }));
    out.writeHead(response.status, Object.fromEntries(response.headers));
    if (response.body === null) out.end();
    else pipeline(Readable.fromWeb(response.body as never), out, () => {});
  });
  await once(web.listen(0, hostname), "listening");
  return { port: (web.address() as AddressInfo).port, shutdown: () => new Promise((done) => web.close(done)) };
}

/** Sends a request, and reads the response in the background. */
async function open({ port }: WebServer, headers = {}, method = "GET") {
  const left = new AbortController();
  const { status, body, headers: received } = await fetch(`http://${hostname}:${port}/`, {
    method,
    headers,
    signal: left.signal,
  });
  assertEquals([status, received.get("connection")], [200, "close"]);
  const tab = {
    text: "",
    hasEnded: false,
    close: () => left.abort(),
    shows: (pattern: RegExp) => until(`${pattern}`, () => pattern.test(tab.text)),
  };
  const read = async (): Promise<void> => {
    for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) tab.text += text;
    tab.hasEnded = true;
  };
  // A stream that breaks has not ended.
  read().catch(() => {});
  return tab;
}

/** Returns a function that counts the Clerk's open watches. */
function countWatches(clerk: Clerk): () => number {
  const open = new Set<object>();
  const watch = clerk.watch.bind(clerk);
  clerk.watch = (...args) => {
    const one = watch(...args);
    const close = one.return.bind(one);
    open.add(one);
    one.return = () => {
      open.delete(one);
      return close();
    };
    return one;
  };
  return () => open.size;
}

Deno.test("eventStream: tabs follow and resume, a closed one leaves no watch, and a close ends the others", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const watches = countWatches(clerk);
  const web = await serve((request) => eventStream(clerk, scores, request));
  await clerk.put("scores/ada", "1");

  const first = await open(web);
  await first.shows(/^retry: 1000\n\nid: \d+@\d+\ndata: \[{"kind":"snapshot".*"scores\/ada".*\n\n/);
  await clerk.put("scores/ada", "zwölf");
  await first.shows(/"kind":"put".*"zwölf".*\n\n/);
  assertEquals(watches(), 1);
  first.close();
  const head = await open(web, {}, "HEAD");
  await until("no watch", () => head.hasEnded && watches() === 0);

  const resumed = await open(web, { "last-event-id": /^id: (.+)$/m.exec(first.text)![1] });
  await resumed.shows(/^retry: 1000\n\nid: \d+@\d+\ndata: \[{"kind":"put".*"zwölf"/);
  const lateAnswered = Promise.withResolvers<void>();
  const closed = server.close({ graceMs: 10_000, waitFor: lateAnswered.promise.then(() => web.shutdown()) });
  const late = await open(web);
  await until("the streams to end", () => resumed.hasEnded && late.hasEnded);
  assertEquals([late.text, watches()], ["retry: 1000\n\n", 0]);
  lateAnswered.resolve();
  await closed;
});

if (!isDeno) {
  Deno.test("eventStream: an aborted request ends its stream, even if nobody cancels the body", async () => {
    await using server = await KvServer.inMemory();
    await using clerk = server.clerk();
    const watches = countWatches(clerk);
    const left = new AbortController();
    const respond = () => eventStream(clerk, scores, new Request(`http://${hostname}/`, { signal: left.signal }));
    const reader = respond().body!.getReader();
    await reader.read();
    assertMatch(new TextDecoder().decode((await reader.read()).value), /snapshot/);
    const waiting = reader.read();
    left.abort();
    assert((await waiting).done);
    assertEquals(await respond().text(), "retry: 1000\n\n");
    await until("no watch", () => watches() === 0);
  });
}
