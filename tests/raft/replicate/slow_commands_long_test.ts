/** Commands, timers and migrations that block their leader. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import type { NodeEvent } from "../../../raft/common/monitoring/events.ts";
import type { ReplicatedContext } from "../../../raft/replicate/program/program.ts";
import { StateError } from "../../../raft/replicate/state/copy.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "./app_cluster.ts";
import { simulatedTests } from "../../support/simulate.ts";

interface State {
  count: number;
}

class SlowCommandFixture {
  readonly simulation: Simulation;
  readonly cluster: AppCluster<State, ReturnType<SlowCommandFixture["commandsOf"]>>;
  readonly events: NodeEvent[] = [];
  /** For each execution of slow code, the id of the node that executed it. */
  readonly runs: string[] = [];
  /** Only the first `slowRuns` executions block the node. Later executions are fast. */
  slowRuns = Infinity;

  constructor(simulation: Simulation, size: number) {
    this.simulation = simulation;
    const onEvent = (event: NodeEvent): void => void this.events.push(event);
    const state = (): State => ({ count: 0 });
    this.cluster = new AppCluster(simulation, {
      size,
      state,
      commands: this.commandsOf(""),
      onEvent,
      timeoutMs: 60_000,
    });
  }

  commandsOf(id: string) {
    return {
      quick: (state: State) => ++state.count,
      slow: (state: State, ms = 1500) => (this.block(id, ms), ++state.count),
      later: (_: State, ms: number, context: ReplicatedContext) => context.after(100, "slow", ms),
    };
  }

  start(id: string, program: object = {}) {
    return this.cluster.start(id, { commands: this.commandsOf(id), program });
  }

  startAll(program: object = {}) {
    return Promise.all(this.cluster.ids.map((id) => this.start(id, program)));
  }

  /**
   * Simulates code that blocks node `id` for `ms` milliseconds. Running code takes no virtual time, so this method
   * advances the node's clock by `ms`. It then pauses and disconnects the node until that time has also passed for the
   * other nodes.
   */
  block(id: string, ms: number): void {
    if (this.runs.push(id) > this.slowRuns) return;
    const { network, clock } = this.simulation;
    const process = this.simulation.process(id);
    const readClock = process.time.monotonicMs.bind(process.time);
    const endMs = readClock() + ms;
    process.time.monotonicMs = () => Math.max(endMs, readClock());
    process.pause();
    network.disconnect(id, "hold");
    clock.after(ms, () => {
      network.reconnect(id);
      process.resume();
    });
  }

  messages(event: NodeEvent["event"]): string[] {
    return this.events.filter((one) => one.event === event).map(({ message }) => message);
  }
}

const upTo = (last: number): number[] => Array.from({ length: last }, (_, at) => at + 1);

const test = simulatedTests({
  topic: "slow commands",
  start: (simulation, { size = 3 }) => new SlowCommandFixture(simulation, size),
  around: (world, body, { seed }) => body(world, seed),
});

const durationsMs = [1500, 700, 5000, 2500];

test("a call runs at most twice, and its error gives the command and the duration", {
  seeds: upTo(12),
}, async (world, seed) => {
  const ms = durationsMs[seed % durationsMs.length];
  await world.startAll();
  await using client = world.cluster.client("client", { timeoutMs: 60_000 });
  await client.call.quick();
  const [slow, quick] = [client.call.slow(ms), client.call.quick()];
  await Promise.allSettled([slow, quick]);
  // The second leader commits its run if it returns before the other two have elected a third.
  if (world.messages("leaderChanged").filter((message) => message.startsWith("leads")).length === 2) {
    assertEquals([await slow, await quick], [2, 3]);
  } else {
    await assertRejects(() => slow, StateError, `slow ran for ${ms} ms`);
    assertEquals(await quick, 2);
  }
  assert(world.runs.length <= 2, `seed ${seed}: ${world.runs}`);
  assertMatch(world.messages("commandSlow")[0] ?? "", new RegExp(`^slow blocked the leader for about ${ms} ms`));
});

test("a call that was slow only because its machine paused succeeds", { seeds: [1, 2, 3] }, async (world) => {
  world.slowRuns = 1;
  const [node] = await world.startAll();
  assertEquals([await node?.call.slow(1500), world.runs.length], [1, 2]);
});

test(
  "a scheduled command runs at most twice, and is then reported",
  { seeds: upTo(8) },
  async (world, seed) => {
    const [node] = await world.startAll();
    await node?.call.later(durationsMs[seed % durationsMs.length] ?? 0);
    await world.cluster.until("the report", () => world.messages("timerFailed").length > 0, 30_000);
    assertMatch(world.messages("timerFailed")[0] ?? "", /slow ran for \d+ ms/);
    assertEquals(await node?.call.quick(), 1);
    assert(world.runs.length <= 2, `seed ${seed}: ${world.runs}`);
  },
);

test("a recurring command is suspended after it was refused as too slow", async (world) => {
  const [node] = await world.startAll({ every: { slow: 1000 } });
  await world.simulation.sleep(20_000);
  assertEquals(await node?.call.quick(), 1);
  assert([1, 2].includes(world.runs.length), `${world.runs}`);
});

test("a migration runs at most twice", async (world) => {
  const [node] = await world.startAll();
  await node?.call.quick();
  await world.cluster.stopAll();
  await Promise.all(
    world.cluster.ids.map((id) => world.start(id, { version: 1, migrate: () => world.block(id, 1500) })),
  );
  await world.simulation.sleep(15_000);
  assertMatch(world.messages("programBlocked")[0] ?? "", /migrate ran for 1500 ms/);
  assert(world.runs.length <= 2, `${world.runs}`);
});

test("one slow batch does not stop a migration", { size: 1 }, async (world) => {
  await (await world.start("n1")).call.quick();
  await world.cluster.stopAll();
  const step = (state: State): string | undefined => {
    if (state.count === 3) world.block("n1", 1500);
    return ++state.count < 6 ? "more" : undefined;
  };
  const node = await world.start("n1", { version: 2, migrations: { 1: step, 2() {} } });
  assertEquals(await node.call.quick(), 7);
});

test("a single node finishes a slow call", { size: 1 }, async (world) => {
  const [node] = await world.startAll();
  assertEquals([await node?.call.slow(1500), await node?.call.quick(), world.runs.length], [1, 2, 1]);
});

test("the leader pauses between the calls of one request", { size: 1 }, async (world) => {
  const { time } = world.simulation.process("n1");
  const readClock = time.monotonicMs.bind(time);
  let [busyMs, inTurn, longest] = [0, 0, 0];
  time.monotonicMs = () => readClock() + busyMs;
  const quick = (state: State): number => {
    busyMs += 15;
    longest = Math.max(longest, ++inTurn);
    world.simulation.clock.after(0, () => inTurn = 0);
    return ++state.count;
  };
  const node = await world.start("n1", { commands: { quick } });
  const counts = Array.from({ length: 40 }, (_, at) => at + 1);
  assertEquals(await Promise.all(counts.map(() => node.call.quick())), counts);
  assert(longest <= 4, `${longest} commands of 15 ms ran without a pause`);
});
