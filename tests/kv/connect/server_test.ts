/** A write takes effect once, whatever happens to the other streams of its connection. */
import { assert, assertEquals } from "@std/assert";
import { once } from "node:events";
import { connect } from "node:http2";
import { setTimeout } from "node:timers/promises";
import { type ConnectGateway, connectGateway } from "../../../kv/connect/http.ts";
import { Retirement } from "../../../kv/connect/retirement.ts";
import { ConnectServer } from "../../../kv/connect/server.ts";
import {
  type AtomicWrite,
  atomicWrite,
  atomicWriteOutput,
  type TableAnswer,
  type TableQuery,
  watch,
  type WriteResult,
  writeStatuses,
} from "../../../kv/state/open_kv/messages.ts";
import { settle } from "../../support/manual_clock.ts";
import { slow } from "../../support/slow.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";
import { environment } from "./gateway.ts";
import { bytesOf, LocalTable, mutation, write } from "./store.ts";

const setA = atomicWrite.encode(write([mutation("set", "a", bytesOf("1"))]));

async function listen(stack: AsyncDisposableStack, handle: ConnectGateway): Promise<string> {
  const server = await ConnectServer.listen({ host: "127.0.0.1", port: 0 }, handle);
  stack.defer(async () => {
    const closed = server.close();
    server.destroy();
    await closed;
  });
  return `http://127.0.0.1:${server.port}`;
}

/** A table whose writes are slow, so that some are always in flight. */
class SlowTable extends LocalTable {
  writes = 0;
  /** How many more reads of watches find a change at once. When none are left, writes fail their checks. */
  changes = Infinity;

  override async write(write: AtomicWrite): Promise<WriteResult> {
    this.writes++;
    await setTimeout(20);
    return this.changes > 0 ? super.write(write) : { status: writeStatuses.checkFailure, version: 0, problem: "" };
  }

  override async read({ ranges, unless }: TableQuery, signal?: AbortSignal): Promise<TableAnswer> {
    // Deno drops the connection of unread watches, and does not open them again.
    if (unless.length === 0 && Number.isFinite(this.changes)) signal?.addEventListener("abort", () => this.changes = 0);
    await setTimeout(10);
    const hasChanged = Number.isFinite(this.changes) && this.changes-- > 0;
    return super.read({ ranges, unless: hasChanged ? [] : unless });
  }
}

/** Runs `watching` beside four writers of identical sums, and checks that each sum has reached the table once. */
async function assertWritesOnce(table: SlowTable, watching: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const program = `
    const kv = await Deno.openKv("${await listen(stack, connectGateway(table))}");
    const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
    const open = () => Array.from({ length: 140 }, (_, at) => kv.watch([[at]], { raw: true }).getReader());
    let [isOver, sent] = [false, 0];
    const writers = Array.from({ length: 4 }, async () => {
      do sent++; while ((await kv.atomic().sum(["n"], 1n).commit()).ok && !isOver);
    });
    ${watching}
    await Promise.all(writers);
    console.log(sent);
    Deno.exit();`;
  const command = [Deno.execPath(), "eval", "--no-config", "--unstable-kv", program];
  const app = stack.use(new Subprocess(command, { env: { ...environment, NO_PROXY: "127.0.0.1" } }));
  assertEquals(await app.exit(), 0, app.printed);
  assertEquals(table.writes, Number(app.output), app.printed);
  assert(table.writes > 4);
}

slow.test("KV Connect: a write is executed once beside watches that are cancelled as they start", async () => {
  await assertWritesOnce(
    new SlowTable(),
    `for (let round = 0; round < 16; round++) {
      const readers = open();
      for (const reader of readers) reader.read().catch(() => {});
      await pause(round % 4);
      await Promise.allSettled(readers.map((reader) => reader.cancel()));
      await pause(30);
    }
    isOver = true;`,
  );
});

slow.test("KV Connect: a write is executed once beside watches that the program has stopped reading", async () => {
  const table = new SlowTable();
  table.changes = 16_000;
  await assertWritesOnce(table, "globalThis.readers = open(); await Promise.all(readers.map((one) => one.read()));");
});

slow.test("KV Connect: the server outlives programs that close their databases", async () => {
  await using stack = new AsyncDisposableStack();
  const table = new LocalTable();
  const program = `
    await Promise.all(Array.from({ length: 16 }, async () => {
      for (let round = 0; round < 4; round++) {
        using kv = await Deno.openKv("${await listen(stack, connectGateway(table))}");
        await kv.set(["a"], 1);
      }
    }));`;
  const command = [Deno.execPath(), "eval", "--no-config", "--unstable-kv", program];
  const app = stack.use(new Subprocess(command, { env: { ...environment, NO_PROXY: "127.0.0.1" } }));
  assertEquals([await app.exit(), table.sequence], [0, 64], app.printed);
});

Deno.test("KV Connect: the watches of a retired connection pause until its calls have ended", async () => {
  let goAways = 0;
  const retirement = new Retirement(() => goAways++);
  const call = Promise.withResolvers<void>();
  retirement.callStarted(call.promise);
  await retirement.beforeWatchFrame();
  assertEquals(goAways, 0);
  for (let streams = 0; streams < 300; streams++) retirement.streamCancelled();
  let isSent = false;
  const sent = retirement.beforeWatchFrame().then(() => isSent = true);
  await settle();
  assertEquals([goAways, isSent], [1, false]);
  call.reject(new Error("injected"));
  await sent;
});

Deno.test("KV Connect: the first part of a write is not executed if the client cancels the rest", async () => {
  await using stack = new AsyncDisposableStack();
  const table = new LocalTable();
  const handle = connectGateway(table);
  const replies: ReturnType<ConnectGateway>[] = [];
  const session = connect(
    await listen(stack, (request, origin) => {
      replies.push(handle(request, origin));
      return replies.at(-1)!;
    }),
  );
  stack.defer(() => session.destroy());
  const cancelling = new AbortController();
  const headers = { ":method": "POST", ":path": "/v3/atomic_write", authorization: "Bearer any" };
  const stream = session.request(headers, { signal: cancelling.signal });
  stream.write(setA);
  await until("the request to arrive", () => replies.length > 0);
  cancelling.abort();
  await Promise.allSettled([...replies, once(stream, "close")]);
  assertEquals(table.sequence, 0);
});

Deno.test("KV Connect: the port also serves HTTP/1.1, and ends a watch whose client has gone", async () => {
  await using stack = new AsyncDisposableStack();
  let watchSignal: AbortSignal | undefined;
  const table = new LocalTable();
  const url = await listen(
    stack,
    connectGateway({
      write: (write) => table.write(write),
      read(query, signal) {
        watchSignal = signal;
        return table.read(query);
      },
    }),
  );
  const post = (call: string, body: Uint8Array, authorization = "Bearer any"): Promise<Response> =>
    fetch(`${url}/v3/${call}`, { method: "POST", headers: { authorization }, body: body as BodyInit });
  assertEquals(await (await post("atomic_write", new Uint8Array(100_000), "")).text(), "Invalid access token.");
  assertEquals(atomicWriteOutput.decode(await (await post("atomic_write", setA)).bytes()).version, 1);
  const reader = (await post("watch", watch.encode({ keys: [{ key: "a" }] }))).body!.getReader();
  await reader.read();
  assertEquals(watchSignal?.aborted, false);
  await reader.cancel();
  await until("the watch to end", () => watchSignal?.aborted === true);
});
