/** Calls with an `idempotencyKey`. */
import { assertEquals, assertRejects } from "@std/assert";
import { CommandError } from "../../../../raft/replicate/program/calls.ts";
import type { ProgramOptions } from "../../../../raft/replicate/program/program.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { AppCluster } from "../app_cluster.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

interface Till {
  sales: number;
}

const commands = {
  sell: (state: Till, _order?: unknown) => ++state.sales,
  refund(state: Till): number {
    if (state.sales === 0) throw Object.assign(new Error("nothing sold"), { code: "empty" });
    return --state.sales;
  },
  report: (state: Till, length: number) => String(++state.sales).padEnd(length),
};

const test = simulatedTests({
  topic: "idempotency",
  isSeededByName: true,
  start: (simulation, program: ProgramOptions<Till>) =>
    new AppCluster(simulation, { state: () => ({ sales: 0 }), commands, ...program }),
  prepare: (cluster) => cluster.startAll({ maxRaftState: 500 }),
});

const keyed = { idempotencyKey: "a" };

slow(test)("every process gets the first result, also after a restart", async (cluster) => {
  await using client = cluster.client();
  const callers = [client, ...cluster.servers.values()];
  assertEquals(await Promise.all(callers.map(({ call }) => call.sell({ a: 1, b: 2 }, keyed))), [1, 1, 1, 1]);
  for (let sales = 2; sales < 20; sales++) assertEquals(await client.call.sell(null, { idempotencyKey: null }), sales);
  for (const id of cluster.ids) cluster.kill(id, "power");
  await cluster.startAll();
  assertEquals(await client.call.sell({ b: 2, a: 1 }, keyed), 1);
  assertEquals(await client.read((state) => state), { sales: 19 });
});

// A command's error is stored like a result, so a retry with the same key gets the same error.
test("an error is a result", async (cluster) => {
  const { call } = cluster.server("n1");
  for (let round = 0; round < 2; round++) {
    assertEquals(
      (await assertRejects(() => call.refund(undefined, keyed), CommandError, "nothing sold")).code,
      "empty",
    );
    await call.sell();
  }
});

test("misuse is rejected, and changes nothing", async (cluster) => {
  const { call, read } = cluster.server("n1");
  const unknown = Reflect.get(call, "unknown") as typeof call.sell;
  await assertRejects(() => unknown(1, keyed), StateError, "has no command");
  assertEquals(await call.sell(1, keyed), 1);
  await assertRejects(() => call.sell(2, keyed), StateError, "another command or argument");
  await assertRejects(() => call.report(1, keyed), StateError, "another command or argument");
  for (const idempotencyKey of ["", "k".repeat(257), "\ud83d", 7 as never]) {
    await assertRejects(() => call.sell(1, { idempotencyKey }), StateError, "1 to 256 characters");
  }
  await assertRejects(() => call.report(600_000, { idempotencyKey: "b" }), StateError, "counts twice");
  assertEquals(await read(({ sales }) => sales), 1);
});

// Stored results may use at most `maxBytes`. At that limit, a call with a new key is rejected until old keys expire.
slow(test)("when the memory is full, new keys wait for old ones to expire", {
  idempotency: { retentionMs: 5000, maxBytes: 300 },
}, async (cluster) => {
  const { call, status } = cluster.server("n1");
  for (const idempotencyKey of ["a", "b"]) await call.sell(0, { idempotencyKey });
  await assertRejects(() => call.sell(0, { idempotencyKey: "c" }), StateError, "the results of 2 keys fill 300 bytes");
  await cluster.simulation.sleep(4500);
  assertEquals([await call.sell(0, keyed), status().figures.idempotencyKeys], [1, 2]);
  await cluster.until("the expiry", () => status().figures.idempotencyKeys === undefined);
  assertEquals([await call.sell(0, { idempotencyKey: "c" }), await call.sell(0, keyed)], [3, 4]);
});
