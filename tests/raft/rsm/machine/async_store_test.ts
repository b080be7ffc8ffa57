/** A machine whose snapshots and queries wait. */
import { assertEquals, assertGreater, assertLess, assertRejects } from "@std/assert";
import { NotDoneError, ReplicatedStateMachine } from "../../../../mod.ts";
import { takeSource } from "../../../../raft/rsm/machine/machine_check.ts";
import { sourceOf } from "../../../../raft/rsm/machine/state_machine.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

/** Counts its commands. A command or a query is the time that it takes. */
class Counter {
  count = 0;
  snapshotDue = 0;
  overlaps = 0;
  #running = 0;

  constructor(readonly simulation) {}

  async wait(ms) {
    this.overlaps += this.#running++;
    await this.simulation.sleep(ms);
    this.#running--;
  }
  async apply(ms, { index }) {
    await this.wait(ms);
    if (++this.count === 5) this.snapshotDue = index;
  }
  async query(ms) {
    if (ms < 0) throw new RangeError("a bad query");
    await this.wait(ms);
    return this.count;
  }
  async snapshot() {
    await this.wait(20);
    return sourceOf([Uint8Array.of(this.count)]);
  }
  async restore(chunks) {
    this.count = NaN;
    await this.wait(3_000);
    for await (const chunk of chunks) this.count = chunk[0] ?? this.count;
  }
}

const test = simulatedTests({
  topic: "an asynchronous store",
  limitMs: 100_000,
  // The body gets a function that starts a node.
  start: (simulation) => async (members = {}, options = {}) => {
    const process = simulation.process(options.id ?? "n1");
    if (process.isAlive) process.kill();
    const machine = Object.assign(new Counter(simulation), members);
    const common = { dataDir: "/data", platform: process.start(), onEvent() {} };
    return Object.assign(await ReplicatedStateMachine.start({ ...common, machine, ...options }), { machine });
  },
});

const times = (count, call) => Promise.all(Array.from({ length: count }, call));
const stale = { consistency: "stale" };

test("commands wait for snapshot()", async (start) => {
  const server = await start();
  await times(20, () => server.submit(1));
  assertGreater(server.status().snapshot.last.index, 0);
  assertEquals([server.machine.overlaps, await (await start()).read(0)], [0, 20]);
});

Deno.test("an asynchronous store: a view that arrives after its release is released, and not read", async () => {
  const calls = [];
  const view = { chunks: () => calls.push("chunks"), release: () => calls.push("release") };
  const source = takeSource({ snapshot: () => Promise.resolve(view) });
  source.release();
  await Array.fromAsync(source.chunks());
  assertEquals(calls, ["release"]);
});

for (const exclusiveQueries of [undefined, false]) {
  test(`queries ${exclusiveQueries === false ? "can overlap" : "run alone by default"}`, async (start) => {
    const server = await start({ exclusiveQueries });
    await assertRejects(() => server.read(-1), RangeError);
    const read = (consistency) => times(5, () => server.read(7, { consistency }));
    await Promise.all([times(20, () => server.submit(2)), ...["linearizable", "lease", "stale"].map(read)]);
    assertEquals(server.machine.overlaps === 0, exclusiveQueries !== false);
  });
}

test("a read that waits for another query times out, or ends with the node", async (start) => {
  const server = await start({});
  void server.read(60_000);
  const [first, second] = [1_000, 9_000].map((timeoutMs) =>
    server.read(0, { timeoutMs }).catch(({ reason }) => reason)
  );
  assertEquals(await first, "timeout");
  await server.close();
  assertEquals(await second, "stopped");
});

/** Applies 200 commands of 1 ms beside four readers. Returns the time and the number of reads. */
async function race(server, simulation, queryMs) {
  await server.read(0);
  const startMs = simulation.nowMs;
  let reads = 0;
  const readers = times(4, async () => {
    for (; server.machine.count < 200; reads++) await server.read(queryMs, stale);
  });
  await Promise.all([readers, times(200, () => server.submit(1))]);
  return { tookMs: simulation.nowMs - startMs, reads };
}

test("queries that run alone share the machine with commands", async (start, simulation) => {
  const { tookMs, reads } = await race(await start({}), simulation, 5);
  assertLess(tookMs, 550);
  assertGreater(reads, 30);
});

test("reads do not force a commit after each command", async (start, simulation) => {
  let commits = 0;
  const durable = { position: () => null, reset() {}, commit: () => commits++ };
  const { reads } = await race(await start({ durable }), simulation, 0.5);
  assertLess(commits, 60);
  assertGreater(reads, 100);
});

for (const queryMs of [3_000, 8_000]) {
  slow(test)(`a query of ${queryMs} ms does not see a restore`, async (start, simulation) => {
    const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2", n3: "127.0.0.1:3" };
    const options = { peers, forward: true, limits: { maxRetainedBytes: 0 } };
    const [n1, , n3] = await Promise.all(
      Object.entries(peers).map(([id, listen]) => start({ exclusiveQueries: false }, { ...options, id, listen })),
    );
    await n3.submit(0);
    simulation.network.partition([["n1", "n2"], ["n3"]]);
    await n1.read(1_000);
    await times(9, () => n1.submit(10));
    const read = n3.read(queryMs, stale);
    simulation.network.heal();
    if (queryMs < 5_000) assertEquals(await read, 1);
    else await assertRejects(() => read, NotDoneError);
    assertEquals([n3.status().isRestoring, await n3.read(0)], [true, 10]);
  });
}
