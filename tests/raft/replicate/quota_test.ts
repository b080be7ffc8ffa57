/** The invariants of a state's quota, and the way out of a state that has too many entries. */
import { assert, assertEquals, assertMatch, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { kvStatusOf } from "../../../kv/protocol.ts";
import { CommandError, type ReplicatedContext, ReplicatedMap, StateError } from "../../../mod.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { defaultTiming } from "../../../raft/node/contracts/timing.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { Quota, StateLimits } from "../../../raft/replicate/quota.ts";
import type { Growth } from "../../../raft/replicate/state/size.ts";
import { renderStatus } from "../../../shell/common/render.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "./app_cluster.ts";

const mebibyte = 2 ** 20;
const state = () => ({ last: 0, list: [] as unknown[], map: new ReplicatedMap<number, string>() });
type State = ReturnType<typeof state>;

const commands = {
  add: (state: State, bytes: number = 100_000) => void state.map.set(++state.last, "x".repeat(bytes)),
  push: ({ list }: State, items: unknown[]) => list.push(...items),
  pop: ({ list }: State) => void list.pop(),
  remove: ({ map }: State, key: number) => map.delete(key),
  clear: ({ map }: State) => map.clear(),
  copy: ({ list, map }: State) => list.push(map.copy()),
  tick: (state: State) => ++state.last,
  answer: () => "x".repeat(10_000),
  fail(): void {
    throw new Error("x".repeat(1_000));
  },
  later: (_: State, name: string, { after }: ReplicatedContext) => after(5_000, name),
  beat(state: State, _: void, { after }: ReplicatedContext): void {
    if (++state.last < 100) after(100, "beat");
  },
  hoard: (_: State, bytes: number, { after }: ReplicatedContext) => after(1e9, "tick", "x".repeat(bytes)),
};
type Cluster = AppCluster<State, typeof commands>;

const test = slow(simulatedTests({
  topic: "quota",
  limitMs: 600_000,
  async start(simulation, { size = 3 }) {
    const warnings: string[] = [];
    const cluster: Cluster = new AppCluster(simulation, {
      state,
      commands,
      size,
      onEvent: ({ event, message }) => void (/^state(NearlyFull|Differs)/.test(event) && warnings.push(message)),
    });
    await cluster.startAll({ quotaBytes: mebibyte });
    return { cluster, warnings };
  },
  around: ({ cluster, warnings }, body) => body(cluster, warnings),
}));

async function assertFull(call: () => Promise<unknown>): Promise<void> {
  assertEquals((await assertRejects(call, StateError)).code, "stateFull");
}

function fill(call: (at: number) => Promise<unknown>): Promise<void> {
  return assertFull(async () => {
    for (let at = 0; at < 200; at++) await call(at);
  });
}

async function restart(cluster: Cluster, program: object, id = "n1") {
  await cluster.stop(id);
  return await cluster.start(id, { program: { quotaBytes: mebibyte, ...program } });
}

test(
  "a full state warns first, refuses only growth, and forgets the refusal",
  async (cluster, warnings) => {
    const { call, read } = cluster.client();
    for (let count = 0; count < 8; count++) await call.add();
    await assertFull(() => call.copy());
    const isShown = (): boolean => {
      const status = kvStatusOf(cluster.server(cluster.leader()!).status());
      const noColors = new Proxy({}, { get: () => String }) as never;
      return renderStatus([{ ...status, kind: "up", address: "n1:7001" }], noColors).includes("of its quota");
    };
    assertEquals([warnings, isShown()], [[], false]);
    await fill(() => call.add());
    assert(isShown());
    assertMatch(warnings.join(), /^The state uses 0.9 MiB of its quota of 1.0 MiB[^T]*$/);
    const keyed = () => call.add(undefined, { idempotencyKey: "once" });
    await assertFull(keyed);
    // These share a log entry, in which a write may refer to the object of the previous one.
    await Promise.all([call.tick(), assertFull(() => call.push(["€".repeat(30_000)])), call.push([1])]);
    await call.remove(1);
    await keyed();
    assertEquals(await read(({ last, list, map }) => [last, list, map.size]), [12, [1], 10]);
  },
);

test("a state above its quota opens, migrates and shrinks", { size: 1 }, async (cluster) => {
  const { call } = cluster.client();
  await fill(() => call.add());
  await restart(cluster, { quotaBytes: 2 * mebibyte });
  await fill(() => call.add());
  const node = await restart(cluster, { version: 2, migrations: { 1: (state: State) => commands.add(state) } });
  assertEquals(await call.tick(), 22);
  assertMatch(kvStatusOf(node.status()).degraded ?? "", /above its quota/);
  await assertFull(() => call.add(1));
  assert(await call.remove(1, { idempotencyKey: "remove" }));
  await call.clear();
  await call.add();
});

test("jobs and idempotency keys use a reserve, and no more", { size: 1 }, async (cluster) => {
  const { call } = cluster.client();
  await fill(() => call.add(10_000));
  await call.hoard(15_000);
  await fill((at) => call.answer(undefined, { idempotencyKey: `answer ${at}` }));
  await assertFull(() => call.hoard(15_000));
  await fill((at) =>
    call.fail(undefined, { idempotencyKey: `fail ${at}` }).catch((error) => {
      if (!(error instanceof CommandError)) throw error;
    })
  );
  assert(Number(cluster.server("n1").status().figures.storeBytes) < 1.04 * mebibyte);
  await call.answer(undefined, { idempotencyKey: "answer 0" });
});

test("a timer, recurring work and an effect wait for free space, and block nothing", { size: 1 }, async (cluster) => {
  const { call, read } = cluster.client();
  await restart(cluster, { effects: { store: () => call.add() }, every: { add: 60_000 } });
  await fill(() => call.add());
  await cluster.simulation.sleep(55_000);
  for (const name of ["add", "store", "tick"]) await call.later(name);
  await cluster.simulation.sleep(10_000);
  assertEquals(await read(({ last }) => last), 11);
  await call.clear();
  await cluster.simulation.sleep(30_000);
  assertEquals(await read(({ map }) => map.size), 3);
  const { timers, effects = 0, failedJobs = 0, retrying = 0 } = cluster.server("n1").status().figures;
  assertEquals([timers, effects, failedJobs, retrying], [1, 0, 0, 0]);
});

test("a timer that only schedules its next run goes on above the reserve", { size: 1 }, async (cluster) => {
  const { call, read } = cluster.client();
  await restart(cluster, { quotaBytes: 2 * mebibyte });
  await fill(() => call.add());
  await call.later("beat");
  await restart(cluster, {});
  await cluster.simulation.sleep(30_000);
  assertEquals(await read(({ last }) => last), 100);
  await assertFull(() => call.later("beat"));
});

const withArchive = { state: () => ({ ...state(), archive: new ReplicatedMap() }) };

test("a new field that does not fit keeps the first node unready, until it fits", async (cluster) => {
  const { call } = cluster.client();
  await call.push(Array(9_997).fill(1));
  const node = await restart(cluster, withArchive);
  await cluster.until("the reason", () => /cannot fill in "archive"/.test(node.status().notReady ?? ""));
  await call.pop();
  await cluster.until("readiness", () => node.status().notReady === "");
});

for (const advice of ["previous program", "add a migration"]) {
  test(`a single node whose new field does not fit advises: ${advice}`, { size: 1 }, async (cluster) => {
    const { call, read } = cluster.client();
    await call.push(Array(9_997).fill(1));
    await restart(cluster, withArchive);
    await assertRejects(() => call.tick(), Error, advice);
    if (advice === "previous program") {
      await restart(cluster, {});
      await call.pop();
      await restart(cluster, withArchive);
    } else {
      const move = ({ list, map }: State): void => list.splice(0).forEach((item, at) => map.set(at, `${item}`));
      await restart(cluster, { ...withArchive, version: 1, migrations: { 1: move } });
    }
    await call.tick();
    assert(await read((state) => "archive" in state));
  });
}

test("a member that installs a snapshot never shows its discarded state", async (cluster) => {
  for (const id of cluster.ids) await restart(cluster, { maxRaftState: 50_000 }, id);
  const { call } = cluster.client();
  await call.add();
  const id = cluster.ids.find((id) => id !== cluster.leader())!;
  const node = cluster.server(id);
  const select = ({ map }: { map: { size: number } }): number => map.size;
  const sizes = node.follow(select, { onStale() {} });
  await sizes.next();
  await call.add();
  await node.read(select);
  const answers: Promise<unknown>[] = [];
  const downloads: string[] = [];
  const { discard } = ObjectMachine.prototype;
  using _ = stub(ObjectMachine.prototype, "discard", function (this: ObjectMachine<object>) {
    discard.call(this);
    downloads.push(this.query({ kind: "since", id: 0 }).kind);
    answers.push(sizes.next().then(({ value }) => value), node.read(select, { consistency: "stale" }));
  });
  cluster.simulation.process(id).pause();
  for (let key = 1; key <= 40; key++) {
    await Promise.all([call.add(), call.remove(key)]);
    await cluster.simulation.sleep(1_000);
  }
  cluster.simulation.process(id).resume();
  await cluster.until("the snapshot", () => answers.length > 0);
  for (const size of await Promise.all(answers)) assert(Number(size) >= 2, `${size} entries`);
  assertEquals(new Set(downloads), new Set(["none"]));
});

Deno.test("quota: the advised plain size spares a sole voter, and follows the election timeout", () => {
  const plainMiB = (isSoleVoter: boolean, timing = {}): number => {
    const limits = new StateLimits({ timing });
    limits.nodeStarted({ isSoleVoter });
    return limits.plainBytes / mebibyte;
  };
  assertEquals([plainMiB(false), plainMiB(true)], [32, Infinity]);
  assertEquals(plainMiB(false, { tickMs: 2 * defaultTiming.tickMs }), 64);
});

Deno.test("quota: a full state is not measured again for commands that change only maps and numbers", () => {
  const machine = new ObjectMachine(state(), {});
  const quota = new Quota(new StateLimits({ quotaBytes: mebibyte }), machine);
  let measurements = 0;
  const admit = (growth: Growth): void => {
    const measure = (): number => {
      measurements++;
      return growth.measure();
    };
    quota.admit("call", { ...growth, measure }, 0);
  };
  const run = (command: (state: State) => unknown): unknown =>
    machine.state.run(command, { to: new CborWriter(), last: null, maxBytes: () => Infinity, admit });
  for (let count = 0; count < 10; count++) run(commands.add);
  run(({ list }) => list.push("unmeasured"));
  for (const letter of "abc") {
    assertThrows(() => run(commands.add), StateError, "quota");
    run(commands.tick);
    run(({ map }) => void map.set(1, letter.repeat(100_000)));
  }
  assertEquals([measurements, quota.usedBytes], [1, machine.usedBytes]);
});

Deno.test("quota: a map's key beyond Latin-1 counts two bytes for each character", () => {
  const bytesOf = (map: object): number => new ObjectMachine({ map }, {}).usedBytes;
  const wide = new ReplicatedMap([["ж".repeat(99), 1]]);
  // The encoded key has one more character.
  assertEquals(bytesOf(wide) - bytesOf(new ReplicatedMap([["é".repeat(99), 1]])), 100);
  wide.set("ж".repeat(99), 2).delete("ж".repeat(99));
  assertEquals(bytesOf(wide), bytesOf(new ReplicatedMap()));
});

Deno.test("quota: an invalid quotaBytes is rejected", () => {
  for (const quotaBytes of [0, 512, mebibyte + 0.5, NaN]) {
    assertThrows(() => new StateLimits({ quotaBytes }), Error, "at least 1 MiB");
  }
});
