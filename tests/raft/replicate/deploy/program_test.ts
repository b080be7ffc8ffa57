/**
 * Tests deploying a new version of an application's program: new fields, migrations, and leaders whose program cannot
 * run on the stored state.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import type { ProgramOptions } from "../../../../raft/replicate/program/program.ts";
import { replicate } from "../../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { MembersClient } from "../../../../raft/members/client.ts";
import { AppCluster } from "../app_cluster.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

type Shop = Record<string, unknown>;
type Program = ProgramOptions<Shop> & { readonly state: () => Shop; readonly commands: typeof commands };

const commands = {
  sell: (state: Shop) => state.price = Number(state.price) + 1,
  drop: (state: Shop, field: string) => delete state[field],
};
const first: Program = { state: () => ({ price: 1, coupon: "new" }), commands };
const second: Program = {
  version: 2,
  state: () => ({ cents: 0, from: [] }),
  commands: { ...commands, sell: (state) => state.cents = Number(state.cents) + 100 },
  migrate(state, from) {
    (state.from as number[]).push(from);
    state.cents = 100 * Number(state.price);
    delete state.price;
    delete state.coupon;
  },
};

class Shops extends AppCluster<Shop, typeof commands> {
  readonly events: string[] = [];

  /**
   * Restarts nodes with a program. `release` selects the Balsa release, by the highest cluster version that it
   * supports.
   */
  async deploy(program: Program, ids = this.ids, release = currentVersion): Promise<void> {
    for (const id of ids) await this.stop(id);
    const onEvent = ({ event, message }: { event: string; message: string }): void =>
      void this.events.push(`${event}: ${message}`);
    await Promise.all(ids.map((id) => this.start(id, { program, onEvent, version: release, upgradeAfterMs: 3000 })));
  }

  state(id = "n1"): Promise<Shop> {
    return this.server(id).read((state) => state);
  }

  hasEvent(text: string): boolean {
    return this.events.some((event) => event.includes(text));
  }
}

const test = slow(simulatedTests({
  topic: "program",
  isSeededByName: true,
  start: (simulation, { size = 3 }) => new Shops(simulation, { ...first, size }),
}));

test("new fields are filled in, and deleted ones stay deleted", async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.drop("coupon");
  const state = (): Shop => ({ ...first.state(), revenue: 0, orders: new ReplicatedMap([[1, "tea"]]) });
  const follower = shops.ids.find((id) => id !== shops.leader()) ?? "";
  await shops.deploy({ state, commands }, [follower]);
  assertEquals(Object.keys(await shops.state(follower)), ["price", "revenue", "orders"], "under the old leader");
  await shops.deploy({ state, commands });
  await shops.server("n1").call.drop("revenue");
  assert(shops.hasEvent('stateUpgrading: The leader changes the stored state to fill in "revenue", "orders"'));
  await shops.deploy({ state, commands });
  await using client = shops.client();
  await client.call.sell();
  assertEquals(await client.read((state) => Object.keys(state)), ["price", "orders"]);
  assertEquals(await client.read(({ orders }) => (orders as ReplicatedMap<number, string>).get(1)), "tea");
});

test("a leader that stops passes over a node whose program is too old for the state", async (shops) => {
  await shops.deploy(second);
  await shops.server("n1").call.sell();
  await shops.deploy(first, ["n1"]);
  await shops.until("n1 to catch up", () => shops.server("n1").status().notReady?.includes("version 2") === true);
  const able = shops.leader() === "n2" ? "n3" : "n2";
  const { term } = shops;
  await shops.stop(shops.leader()!);
  assertEquals([shops.leader(), shops.term], [able, term + 1]);
});

test("a program switches to the next cluster version once all members support it", async (shops) => {
  const reach = (version: number): Promise<void> =>
    shops.until(`version ${version}`, async () => {
      await shops.simulation.sleep(500);
      await shops.server("n1").call.sell();
      return shops.server("n1").status().clusterVersion === version;
    });
  await shops.deploy(first);
  await reach(currentVersion);
  await shops.deploy(first, ["n1", "n2"], currentVersion + 1);
  await new MembersClient(shops.addresses, shops.platform()).lead("n1");
  await shops.simulation.sleep(5000);
  await reach(currentVersion);
  await shops.deploy(first, ["n3"], currentVersion + 1);
  await reach(currentVersion + 1);
});

test("a migration takes effect once, before the first read, and not in a new cluster", async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  for (let deploys = 0; deploys < 2; deploys++) {
    await shops.deploy(second);
    for (const state of await Promise.all(shops.ids.map((id) => shops.state(id)))) {
      assertEquals(state, { cents: 200, from: [0] });
    }
  }
  await shops.stopAll();
  await shops.startAll({ program: second, dataDir: "/other" });
  assertEquals(await shops.state(), { cents: 0, from: [] });
  const { programVersion, stateVersion } = shops.server("n1").status().figures;
  assertEquals([programVersion, stateVersion], [2, 2]);
});

test("the event of a migration without new fields names only the migration", { size: 1 }, async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  await shops.deploy({ ...first, version: 1, migrate() {} });
  await shops.server("n1").call.sell();
  assert(shops.hasEvent("stateUpgrading: The leader changes the stored state to migrate from version 0 to 1"));
});

// A leader is outdated if its program is older than the stored state. It transfers leadership once another node runs
// the newer program.
test("an outdated leader runs nothing, and yields when it can", async (shops) => {
  await shops.deploy(second);
  await shops.server("n1").call.sell();
  await shops.deploy(first);
  const error = await assertRejects(() => shops.server("n1").call.sell(undefined, { timeoutMs: 3000 }), CallError);
  assertStringIncludes(error.message, "the state has version 2, but this node runs version 0");
  assertEquals([error.outcome, shops.hasEvent("programBlocked")], ["notDone", true]);
  const follower = shops.ids.find((id) => id !== shops.leader()) ?? "";
  await shops.deploy(second, [follower]);
  for (const id of shops.ids) await shops.server(id).call.sell();
  assertEquals([shops.leader(), await shops.state()], [follower, { cents: 400, from: [] }]);
});

for (
  const [text, migrate] of [
    ["no such price", (state: Shop) => {
      state.price = 0;
      throw new Error("no such price");
    }],
    ["cannot be async", () => Promise.resolve()],
    ["has returned a new state", (state: Shop) => ({ ...state })],
  ] as const
) {
  test(`a migration that fails changes nothing, and the old program takes over (${text})`, async (shops) => {
    await shops.deploy(first);
    await shops.server("n1").call.sell();
    await shops.deploy({ ...second, migrate });
    await shops.until(
      "all have tried",
      () => shops.ids.every((id) => "programProblem" in shops.server(id).status().figures),
    );
    assert(shops.hasEvent("cannot fill in") && shops.hasEvent(text));
    await shops.deploy(first, ["n2"]);
    assertEquals(await shops.server("n1").call.sell(), 3);
    assertEquals([shops.leader(), await shops.state("n2")], ["n2", { price: 3, coupon: "new" }]);
  });
}

test("a minority does not migrate, even if it leads", async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  // Only n1 has the newest entry, so it must win the next election.
  await shops.stop("n2");
  await shops.server("n1").call.sell();
  await shops.stop("n3");
  await shops.deploy(second, ["n1"]);
  await shops.deploy(first, ["n2"]);
  assertEquals([await shops.server("n1").call.sell(), shops.leader()], [4, "n2"]);
  assertEquals([shops.hasEvent("stateUpgrading"), shops.hasEvent("programBlocked")], [false, false]);
  await shops.deploy(second, ["n2"]);
  assertEquals(await shops.server("n1").call.sell(), 500);
});

test("half of the voters do not migrate", { size: 4 }, async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  // Only n1 and n2 have the newest entry among the nodes that run afterwards.
  await shops.stop("n4");
  await shops.server("n1").call.sell();
  await shops.stop("n3");
  await shops.deploy(second, ["n1", "n2"]);
  await shops.deploy(first, ["n4"]);
  assertEquals([await shops.server("n1").call.sell(), shops.leader()], [4, "n4"]);
});

/** Version 1 converts five prices, one in each batch. Version 2 adds them up. */
function converting(version: 1 | 2, toCents: (price: number) => number): Program {
  const convert = (state: Shop): "more" | undefined => {
    const [dollars, cents] = [state.dollars, state.cents] as [number[], number[]];
    cents.push(toCents(dollars.shift() ?? NaN));
    return dollars.length > 0 ? "more" : undefined;
  };
  const add = (state: Shop): void => void (state.total = (state.cents as number[]).reduce((sum, one) => sum + one));
  const state = (): Shop => ({ price: 1, dollars: [], cents: [] });
  return { version, state, commands, migrations: version === 1 ? { 1: convert } : { 2: add, 1: convert } };
}
const unconverted: Program = { state: () => ({ price: 1, dollars: [1, 2, 3, 4, 5] }), commands };
const converted = { dollars: [], cents: [100, 200, 300, 400, 500] };

function faultyCents(price: number): number {
  if (price === 3) throw new Error("no such price");
  return 100 * price;
}

test("steps run in order, each to its end", async (shops) => {
  await shops.deploy(unconverted);
  await shops.state();
  await shops.deploy(converting(2, (price) => 100 * price));
  assertEquals(await shops.state(), { price: 1, ...converted, total: 1500 });
});

for (const version of [1, 2] as const) {
  test(`a step that fails midway is visible, stops no calls, and resumes with version ${version}`, async (shops) => {
    await shops.deploy(unconverted);
    await shops.state();
    await shops.deploy(converting(1, faultyCents));
    await shops.until("the failure", () => shops.hasEvent("migration to version 1 failed"));
    const app = shops.server("n1");
    assertEquals([await app.call.sell(), (await shops.state()).cents], [2, [100, 200]]);
    const { stateVersion, migratingTo, retrying } = app.status().figures;
    assertEquals([stateVersion, migratingTo, retrying], [undefined, 1, 1]);
    const [job] = await Array.fromAsync(app.jobs.list());
    assertEquals([job?.kind, job?.error], ["migration", "no such price"]);
    await assertRejects(() => app.jobs.cancel(job?.id ?? ""), StateError, "cannot be cancelled");
    // Neither the old program nor one without the step may touch the half-converted state.
    const blocked = [[unconverted, "has version 1"], [{ ...unconverted, version: 2 }, "is unfinished"]] as const;
    for (const [program, reason] of blocked) {
      await shops.deploy(program);
      await assertRejects(() => shops.server("n1").call.sell(undefined, { timeoutMs: 3000 }), CallError, reason);
    }
    await shops.deploy(converting(version, (price) => 100 * price));
    await shops.until("the end", () => shops.server("n1").status().figures.stateVersion === version, 15_000);
    assertEquals(await shops.state(), { price: 2, ...converted, ...version === 2 && { total: 1500 } });
    assertEquals(await Array.fromAsync(shops.server("n1").jobs.list()), []);
  });
}

test("no node is ready while an earlier step blocks calls, until the program of that step leads", async (shops) => {
  let batches = 0;
  const migrations = { 1: () => (batches++, "more" as const) };
  const reasons = (): string[] => shops.ids.map((id) => shops.server(id).status().notReady ?? "");
  await shops.deploy(first);
  await shops.state();
  await shops.deploy({ ...first, version: 2, migrations });
  await shops.until("the step", () => reasons().every((reason) => reason.includes("migration to version 1")));
  await shops.deploy({ ...first, version: 1, migrations });
  await shops.until("readiness", () => reasons().every((reason) => reason === ""));
  const before = batches;
  await shops.until("another batch", () => batches > before);
  assertEquals(await shops.server("n1").call.sell(), 2);
});

test("a first batch that crashes its node is named, and the old program takes over", async (shops) => {
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  // n3 lacks the newest entry, so it cannot win the next election.
  await shops.stop("n3");
  await shops.server("n1").call.sell();
  const named: boolean[] = [];
  const crash = (id: string): void => {
    named.push(shops.hasEvent(id === shops.leader() ? "stateUpgrading" : "migrationTrial"));
    shops.kill(id);
    shops.simulation.clock.after(100, () => void deployFaulty(id));
  };
  const deployFaulty = (id: string): Promise<void> =>
    shops.deploy({ ...first, version: 1, migrations: { 1: () => crash(id) } }, [id]);
  for (const id of ["n1", "n2"]) await shops.stop(id);
  await Promise.all(["n1", "n2"].map(deployFaulty));
  await shops.until("the crash", () => named.length > 0);
  await shops.deploy(first, ["n3"]);
  assertEquals([await shops.server("n3").call.sell(), shops.leader(), named[0]], [4, "n3", true]);
  const crashes = named.length;
  await shops.until("a trial", () => named.length > crashes);
  assert(named.every(Boolean));
});

test("migrate covers the versions before the first step, but may then leave no work to timers", async (shops) => {
  await shops.deploy(first);
  await shops.state();
  const withTimer = (hasTimer: boolean): Program => ({
    ...first,
    version: 2,
    migrate(state, from, context) {
      state.steps = [`from ${from}`];
      if (hasTimer) context.after(60_000, "sell");
    },
    migrations: { 2: (state) => void (state.steps as string[]).push("to 2") },
  });
  await shops.deploy(withTimer(true), ["n1"]);
  await shops.until(
    "the refusal",
    () => shops.hasEvent("migrate() schedules work that would run only after version 2"),
  );
  await shops.deploy(withTimer(false));
  assertEquals((await shops.state()).steps, ["from 0", "to 2"]);
});

test("an old node reads until the state is migrated, and then refuses", async (shops) => {
  await shops.deploy(first);
  const old = shops.server("n3");
  const prices = old.follow((state) => state.price);
  assertEquals((await prices.next()).value, 1);
  const outages: Error[] = [];
  const patient = old.follow((state) => state.price, { onStale: (error) => outages.push(error) });
  await patient.next();
  const pending = patient.next();
  await shops.deploy(second, ["n1"]);
  assertEquals((await shops.state("n3")).price, 1);
  await shops.deploy(second, ["n2"]);
  await new MembersClient(shops.addresses, shops.platform()).lead("n2");
  assertEquals((await shops.state("n2")).cents, 100);
  const refusal = "Cannot read: the state has version 2, but this node runs version 0";
  await assertRejects(() => shops.state("n3"), StateError, refusal);
  await assertRejects(() => old.read((state) => state.price, { consistency: "stale" }), StateError, refusal);
  await assertRejects(() => prices.next(), StateError, refusal);
  await shops.simulation.sleep(2_000);
  await shops.stop("n3");
  assertEquals([(await pending).done, outages.map(({ name }) => name)], [true, ["StateError"]]);
});

test("a deploy that restarts the leader last refuses no read", async (shops) => {
  await shops.deploy(first);
  await shops.state();
  const leader = shops.leader();
  const centsOf = (state: Shop): unknown => state.price === undefined ? state.cents : 100 * Number(state.price);
  for (const next of shops.ids.toSorted((one, other) => Number(one === leader) - Number(other === leader))) {
    await shops.deploy(second, [next]);
    for (const id of shops.ids) assertEquals(await shops.server(id).read(centsOf), 100);
  }
  assertEquals((await shops.state()).from, [0]);
});

test("a new field whose initial value is no constant causes a warning", async (shops) => {
  await shops.deploy(first);
  await shops.state();
  let calls = 0;
  for (const id of shops.ids.filter((id) => id !== shops.leader())) {
    await shops.deploy({ commands, state: () => ({ ...first.state(), secret: ++calls, host: id, zero: 0 }) }, [id]);
    assertEquals(await shops.state(id), { ...first.state(), host: id, zero: 0 });
  }
  await shops.until("the comparison", () => shops.hasEvent('"host" differs between the nodes'));
  assertEquals([shops.hasEvent('"secret" differs between calls'), shops.hasEvent('"zero"')], [true, false]);
});

Deno.test("program: a leader initializes the state with its own fields and version, and ignores the initial state that another node sends", () => {
  const foreign = { kind: "initialize", state: new PlainState({ other: 1 }).encode() } as const;
  for (const program of [first, second]) {
    const machine = new ObjectMachine(program.state(), {}, undefined, undefined, program);
    const [copy, changes, context] = [machine.running(false), new CborWriter(), { clusterTimeMs: 1 }];
    copy.prepare(context, changes);
    copy.run(foreign, context, changes);
    assert(machine.repeat(changes.finish(), { sequence: 1, id: 1 }));
    assertEquals(
      [machine.state.fields(), machine.statistics().stateVersion],
      [Object.keys(program.state()), program.version],
    );
  }
});

Deno.test("program: invalid options are rejected", async () => {
  const cases: readonly (readonly [ProgramOptions<Shop>, string])[] = [
    [{ version: 1.5 }, "version is 1.5"],
    [{ migrate() {} }, "needs a `version`"],
    [{ version: 1, migrations: { 2() {} } }, "from 1 to `version`, which is 1"],
    [{ effects: { sell() {} } }, "both a command and an effect"],
    [{ effects: { mail: 1 as never } }, "must be a function"],
    [{ every: { sweep: 1000 } }, "neither a command nor an effect"],
    [{ every: { sell: 0 } }, "every.sell is 0"],
    [{ idempotency: { retentionMs: Infinity } }, "idempotency.retentionMs is Infinity"],
  ];
  for (const [options, text] of cases) {
    await assertRejects(() => replicate({ ...first, ...options } as never), StateError, text);
  }
});
