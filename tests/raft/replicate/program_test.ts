/**
 * Tests deploying a new version of an application's program: new fields, migrations, and leaders whose program cannot
 * run on the stored state.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import {
  CallError,
  type ProgramOptions,
  replicate,
  ReplicatedMap,
  StateError,
} from "../../../raft/replicate/replicate.ts";
import { CborWriter } from "../../../raft/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../raft/replicate/state/state.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "./app_cluster.ts";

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
  async deploy(program: Program, ids = this.ids, release = 7): Promise<void> {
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

function test(name: string, body: (shops: Shops) => Promise<void>): void {
  Deno.test(`program: ${name}`, async () => {
    using simulation = new Simulation({ seed: name });
    await simulation.run(() => body(new Shops(simulation, first)));
  });
}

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

test("a field that was deleted before cluster version 7 stays deleted", async (shops) => {
  await shops.deploy(first, shops.ids, 6);
  await shops.server("n1").call.drop("coupon");
  await shops.deploy(first);
  while (shops.server("n1").status().clusterVersion < 7) {
    await shops.server("n1").call.sell();
    assertEquals(Object.keys(await shops.state()), ["price"]);
    await shops.simulation.sleep(500);
  }
  await shops.simulation.sleep(1500);
  await shops.deploy(first);
  await shops.server("n1").call.sell();
  assertEquals([Object.keys(await shops.state()), shops.hasEvent("fieldMissing")], [["price"], true]);
});

// The option `every` runs a command periodically. Here, only those commands run while the cluster is upgraded.
test("a field that was deleted before cluster version 7 stays deleted if `every` causes the switch", async (shops) => {
  await shops.deploy(first, shops.ids, 6);
  await shops.server("n1").call.drop("coupon");
  const leader = shops.leader();
  for (const id of shops.ids.toSorted((one, other) => Number(one === leader) - Number(other === leader))) {
    await shops.deploy({ ...first, every: { sell: 1000 } }, [id]);
    await shops.simulation.sleep(1000);
  }
  await shops.simulation.sleep(5000);
  assertEquals([Object.keys(await shops.state()), shops.server("n1").status().clusterVersion], [["price"], 7]);
});

test("a field that is deleted just before the switch to cluster version 7 stays deleted", async (shops) => {
  await shops.deploy(first, shops.ids, 6);
  await shops.server("n1").call.sell();
  await shops.deploy(first);
  const { call } = shops.server("n1");
  await call.drop("coupon");
  await call.sell(undefined, { idempotencyKey: "switches at once" });
  assertEquals([Object.keys(await shops.state()), shops.server("n1").status().clusterVersion], [["price"], 7]);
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

// The new program version needs cluster version 7. One member still runs an earlier Balsa release, so that member leads
// and serves with the old program until it is upgraded.
test("a version waits for the last member of an earlier release, which serves until then", async (shops) => {
  await shops.deploy(first, shops.ids, 6);
  await shops.server("n1").call.sell();
  const leader = shops.leader() ?? "";
  const last = shops.ids.find((id) => id !== leader) ?? "";
  await shops.deploy(second, shops.ids.filter((id) => id !== last));
  assertEquals([await shops.server(leader).call.sell(), shops.leader()], [3, last]);
  await shops.deploy(second, [last]);
  assertEquals(await shops.server(leader).call.sell(), 400);
});

Deno.test("program: a leader initializes the state with its own fields and version, and ignores the initial state that another node sends", () => {
  const foreign = { kind: "initialize", state: new PlainState({ other: 1 }).encode() } as const;
  for (const program of [first, second]) {
    const machine = new ObjectMachine(program.state(), {}, undefined, undefined, program);
    const [copy, changes, context] = [machine.running(false), new CborWriter(), {
      clusterTimeMs: 1,
      clusterVersion: 7,
    }];
    copy.prepare(context, changes);
    copy.run(foreign, context, changes);
    assert(machine.repeat(changes.finish(), { sequence: 1, id: 1 }));
    assertEquals([machine.state.fields(), machine.figures().stateVersion], [
      Object.keys(program.state()),
      program.version,
    ]);
  }
});

Deno.test("program: invalid options are rejected", async () => {
  const cases: readonly (readonly [ProgramOptions<Shop>, string])[] = [
    [{ version: 1.5 }, "version is 1.5"],
    [{ migrate() {} }, "needs a `version`"],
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
