/** How a watch of `Deno.openKv` ends, and what it outlasts. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { connectHandler } from "../../../kv/connect/http.ts";
import { type TableAnswer, type TableQuery, watch, watchOutput } from "../../../kv/state/open_kv/messages.ts";
import { CallError, type CallErrorReason } from "../../../raft/mod.ts";
import { ManualClock, settle } from "../../support/manual_clock.ts";
import { until } from "../../support/until.ts";
import { bytesOf, LocalTable, mutation } from "./store.ts";

function watchRequest(): Request {
  const body = watch.encode({ keys: [{ key: "a" }] }) as BodyInit;
  return new Request("http://127.0.0.1/v3/watch", { method: "POST", headers: { authorization: "Bearer abc" }, body });
}

/** A table whose reads can fail, behind a gateway. */
class FailingTable extends LocalTable {
  failure: CallErrorReason | null = null;
  reads = 0;
  readonly #handle = connectHandler(this);

  override read(query: TableQuery): Promise<TableAnswer> {
    this.reads++;
    if (this.failure === null) return super.read(query);
    return Promise.reject(new CallError("notDone", this.failure, `injected ${this.failure}`));
  }

  watch(): Promise<Response> {
    return this.#handle(watchRequest(), { remoteAddr: { port: 1 } });
  }

  untilPolled(): Promise<void> {
    const wanted = this.reads + 2;
    return until("two polls", () => this.reads >= wanted);
  }
}

for (const [reason, status] of [["forbidden", 403], ["invalid", 422], ["closed", 503]] as const) {
  Deno.test(`KV Connect: "${reason}" ends a watch, and opening it again gives status ${status}`, async () => {
    const table = new FailingTable();
    const reader = (await table.watch()).body!.getReader();
    await reader.read();
    const next = reader.read();
    await table.untilPolled();
    table.failure = reason;
    assert((await next).done);
    const refused = await table.watch();
    assertEquals([refused.status, await refused.text()], [status, `injected ${reason}`]);
  });
}

Deno.test("KV Connect: refused watches do not count towards their connection's limit", async () => {
  const table = new FailingTable();
  const watches = await Promise.all(Array.from({ length: 150 }, () => table.watch()));
  table.failure = "forbidden";
  await Promise.all(watches.map((response) => response.bytes()));
  table.failure = null;
  const next = await table.watch();
  assertEquals(next.status, 200);
  await next.body?.cancel();
});

for (const reason of ["timeout", "overloaded"] as const) {
  Deno.test(`KV Connect: a watch that starts during "${reason}" waits for the cluster`, async () => {
    const table = new FailingTable();
    table.failure = reason;
    const reader = (await table.watch()).body!.getReader();
    const first = reader.read();
    await table.untilPolled();
    const version = table.do([mutation("set", "a", bytesOf("1"))]);
    table.failure = null;
    assertEquals(watchOutput.decode((await first).value!.subarray(4)).keys[0]?.entry?.version, version);
    await reader.cancel();
  });
}

Deno.test("KV Connect: a watch that is cancelled does not wait for another poll", async () => {
  const table = new FailingTable();
  const reader = (await table.watch()).body!.getReader();
  await reader.read();
  void reader.read();
  await table.untilPolled();
  const { reads } = table;
  await reader.cancel();
  assertEquals(table.reads, reads);
});

for (const when of ["before", "after"]) {
  Deno.test(`KV Connect: a watch sends keepalives during an outage that begins ${when} its first frame`, async () => {
    const clock = new ManualClock();
    const table = new LocalTable();
    const recovery = Promise.withResolvers<void>();
    const read = async (query: TableQuery): Promise<TableAnswer> => {
      if (when === "before" || query.unless.length > 0) await recovery.promise;
      return table.read(query);
    };
    const frames: Uint8Array[] = [];
    const reading = new AbortController();
    const piped = connectHandler({ read, write: (write) => table.write(write) }, { clock })(watchRequest())
      .then(({ body }) => body!.pipeTo(new WritableStream({ write: (frame) => void frames.push(frame) }), reading));
    await clock.advance(31_000);
    assertEquals(frames.filter(({ length }) => length === 4).length, when === "before" ? 5 : 6);
    const version = table.do([mutation("set", "a", bytesOf("1"))]);
    recovery.resolve();
    await settle();
    assertEquals(watchOutput.decode(frames.at(-1)!.subarray(4)).keys[0]?.entry?.version, version);
    reading.abort();
    await assertRejects(() => piped);
    assertEquals(clock.pendingTimers, 0);
  });
}
