import { assertEquals } from "@std/assert";
import { connectHandler } from "../../../kv/connect/http.ts";
import { SharedPoll, watchPollMs } from "../../../kv/connect/shared_poll.ts";
import { type TableAnswer, type TableQuery, watch, watchOutput } from "../../../kv/state/open_kv/messages.ts";
import { CallError } from "../../../raft/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { until } from "../../support/until.ts";
import { bytesOf, LocalTable, mutation } from "./store.ts";

class PolledTable extends LocalTable {
  /** The number of checks in each query. */
  readonly polls: number[] = [];
  isAvailable = true;

  override read(query: TableQuery): Promise<TableAnswer> {
    this.polls.push(query.unless.length);
    return this.isAvailable ? super.read(query) : Promise.reject(new CallError("notDone", "timeout", "injected"));
  }
}

Deno.test("SharedPoll: a query has up to 100 checks; a change wakes its group, and a failure all", async () => {
  const clock = new ManualClock();
  const table = new PolledTable();
  const poll = new SharedPoll((query) => table.read(query), clock);
  const watches = Array.from({ length: 25 }, (_, at) => Array(10).fill({ key: `k${at}`, version: 0 }));
  const woken = async (): Promise<number[]> => {
    const results = Promise.all(watches.map((seen) => poll.mayChange(seen, watchPollMs)));
    await clock.advance(watchPollMs);
    assertEquals([table.polls.splice(0), clock.pendingTimers], [[100, 100, 50], 0]);
    return (await results).flatMap((isWoken, at) => isWoken ? [at] : []);
  };
  assertEquals(await woken(), []);
  table.do([mutation("set", "k22", bytesOf("1"))]);
  assertEquals(await woken(), [20, 21, 22, 23, 24]);
  table.isAvailable = false;
  assertEquals((await woken()).length, 25);
});

Deno.test("SharedPoll: it polls until a watch's timeout, and then stops", async () => {
  const clock = new ManualClock();
  const table = new PolledTable();
  const result = new SharedPoll((query) => table.read(query), clock).mayChange([{ key: "a", version: 0 }], 120);
  await clock.advance(1_000);
  assertEquals([await result, table.polls, clock.pendingTimers], [false, [1, 1, 1], 0]);
});

slow.test("KV Connect over HTTP: idle watches share a poll, and miss no change during an outage", async () => {
  using _thresholds = setThresholds({ "connectGateway.pollsUntilIdle": 1 });
  const table = new PolledTable();
  const handle = connectHandler(table);
  const keys = ["a", "b", "c"];
  const readers = await Promise.all(keys.map(async (key) => {
    const body = watch.encode({ keys: [{ key }] }) as BodyInit;
    const init = { method: "POST", headers: { authorization: "Bearer abc" }, body };
    return (await handle(new Request("http://127.0.0.1/v3/watch", init))).body!.getReader();
  }));
  const nextVersions = (): Promise<number[]> =>
    Promise.all(readers.map(async (reader) => {
      const { value } = await reader.read();
      return watchOutput.decode(value!.subarray(4)).keys[0]?.entry?.version ?? 0;
    }));
  assertEquals(await nextVersions(), [0, 0, 0]);
  for (const hasOutage of [false, true]) {
    const versions = nextVersions();
    await until("only shared polls", () => `${table.polls.slice(-2)}` === "3,3");
    table.isAvailable = !hasOutage;
    const version = table.do(keys.map((key) => mutation("set", key, bytesOf("1"))));
    await until("a watch reads its key", () => table.polls.at(-1) === 1);
    table.isAvailable = true;
    assertEquals(await versions, [version, version, version]);
  }
  for (const reader of readers) await reader.cancel();
});
