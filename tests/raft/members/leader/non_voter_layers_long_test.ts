/** Every kind of server can have non-voters. */
import { assertEquals, assertRejects } from "@std/assert";
import {
  KvServer,
  MembersClient,
  RaftServer,
  replicate,
  ReplicatedStateMachine,
  ShardClerk,
  ShardController,
  ShardServer,
} from "../../../../mod.ts";
import { askStatus } from "../../../../raft/server/status.ts";
import { DivergenceError } from "../../../../raft/node/apply/replica_check.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { until } from "../../../support/until.ts";
import { Journal } from "../../node/support/journal.ts";
import { simulatedTests } from "../../../support/simulate.ts";

const controllers = ["127.0.0.1:7000"];
const names = ["r1", "r2", "r3"];
const addressOf = (id: string): string => `127.0.0.1:${7001 + ["n1", ...names].indexOf(id)}`;
const voter = [addressOf("n1")];

/** One voter, and an operator. */
function worldIn(simulation: Simulation) {
  const { network, clock, random } = simulation.process("client").start();
  const ports = { network, clock, random };
  return {
    ports,
    members: new MembersClient(voter, ports),
    until: (what: string, holds: () => Promise<boolean>) => until(what, holds, { clock, timeoutMs: 10_000 }),
    optionsOf: (id: string, listen = addressOf(id)) => ({
      id,
      listen,
      dataDir: "data",
      platform: simulation.process(id).start(),
      ...(names.includes(id) ? { join: voter } : { peers: { [id]: listen } }),
    }),
  };
}

type World = ReturnType<typeof worldIn>;

/** A node that can add one to a counter, and read it linearizably from its own copy. */
interface Counter {
  add(): Promise<unknown>;
  read(): Promise<number>;
}

async function startStore(options: Parameters<typeof KvServer.start>[0]): Promise<Counter> {
  const clerk = (await KvServer.start(options)).clerk();
  return { add: () => clerk.append("k", "x"), read: async () => (await clerk.get("k"))?.length ?? 0 };
}

const layers: Record<string, (world: World, id: string) => Promise<Counter>> = {
  async RaftServer({ optionsOf }, id) {
    let count = 0;
    const raft = await RaftServer.start({ ...optionsOf(id), apply: () => void count++ });
    return { add: () => raft.propose(new Uint8Array(1)), read: () => raft.readBarrier().then(() => count) };
  },
  async ReplicatedStateMachine({ optionsOf }, id) {
    const machine = new Journal();
    const replica = await ReplicatedStateMachine.start({ ...optionsOf(id), machine });
    return { add: () => replica.submit("x"), read: () => replica.read("all").then(() => machine.lines.length) };
  },
  async "replicate()"({ optionsOf }, id) {
    const commands = { add: (state: { count: number }) => ++state.count };
    const app = await replicate({ ...optionsOf(id), state: () => ({ count: 0 }), commands });
    return { add: () => app.call.add(), read: () => app.read((state) => state.count) };
  },
  KvServer: ({ optionsOf }, id) => startStore(optionsOf(id)),
  async "the shard controller"({ optionsOf, ports }, id) {
    await KvServer.start({ ...optionsOf(id), clusterName: "shard-controller" });
    const controller = new ShardController([addressOf(id)], { ...ports, shardCount: 2 });
    const read = async () => Object.keys((await controller.query()).groups).length;
    let group = 0;
    return { add: () => controller.join({ [++group]: [`127.0.0.1:${8000 + group}`] }, { asksServers: false }), read };
  },
  async "a shard group"(world, id) {
    if (id === "n1") await startController(world);
    const server = await ShardServer.start({ ...world.optionsOf(id), group: 1, controllers });
    if (id === "n1") await new ShardController(controllers, { ...world.ports, shardCount: 2 }).join({ 1: voter });
    const clerk = new ShardClerk(controllers, world.ports);
    let added = 0;
    return {
      add: () => clerk.put(`k${added++}`, "x"),
      // A ShardClerk chooses its own server, so compare the copy itself.
      async read() {
        const { commitIndex } = await statusOf(world, "n1");
        await world.until("the copy", () => Promise.resolve(server.status().lastApplied >= commitIndex));
        return server.groupStatus().shards.reduce((sum, { keys }) => sum + keys, 0);
      },
    };
  },
};

function startController({ optionsOf }: World): Promise<KvServer> {
  return KvServer.start({ ...optionsOf("c", controllers[0]), clusterName: "shard-controller" });
}

function statusOf({ ports }: World, id: string) {
  return askStatus(addressOf(id), {
    ...ports,
    clusterName: "",
    timeoutMs: 1_000,
    signal: new AbortController().signal,
  });
}

const test = simulatedTests({ topic: "non-voters", start: worldIn, limitMs: 300_000 });

for (const [layer, start] of Object.entries(layers)) {
  test(`in ${layer}, they are ready, read, may die, and can be promoted`, async (world, simulation) => {
    const { members } = world;
    const roles = async () => (await members.list()).members.map(({ role, isNonVoter }) => isNonVoter ? "!" : role);
    const first = await start(world, "n1");
    await first.add();
    for (const [at, id] of names.entries()) {
      const node = await start(world, id);
      await members.add(id, addressOf(id), { voter: false });
      await first.add();
      assertEquals(await node.read(), at + 2);
      await world.until(`${id} to be ready`, async () => (await statusOf(world, id)).notReady === "");
      assertEquals((await statusOf(world, id)).isNonVoter, true);
    }
    await simulation.sleep(3_000);
    assertEquals(await roles(), ["voter", "!", "!", "!"]);
    for (const id of ["r2", "r3"]) simulation.process(id).kill();
    await members.promote("r1");
    await first.add();
    assertEquals([await first.read(), await roles()], [5, ["voter", "voter", "!", "!"]]);
  });
}

test("the controller lists one only if it was given to join, or is promoted", async (world, simulation) => {
  await startController(world);
  for (const id of ["n1", ...names]) await ShardServer.start({ ...world.optionsOf(id), group: 1, controllers });
  for (const id of ["r1", "r2"]) await world.members.add(id, addressOf(id), { voter: false });
  const controller = new ShardController(controllers, { ...world.ports, shardCount: 2 });
  await controller.join({ 1: ["n1", "r1"].map(addressOf) });
  const listed = async () => await simulation.sleep(5_000).then(async () => (await controller.query()).groups[1]);
  await world.members.add("r3", addressOf("r3"), { voter: false });
  assertEquals(await listed(), ["n1", "r1"].map(addressOf));
  await world.members.promote("r2");
  assertEquals(await listed(), ["n1", "r1", "r2"].map(addressOf));
});

test("a majority of diverged ones stops, and the voter goes on", async ({ optionsOf, members }) => {
  const first = await ReplicatedStateMachine.start({ ...optionsOf("n1"), machine: new Journal() });
  const reasons: unknown[] = [];
  const replicas = [];
  for (const id of names) {
    const machine = new Journal();
    machine.apply = () => -1;
    const onStopped = (reason: unknown) => void reasons.push(reason);
    replicas.push(await ReplicatedStateMachine.start({ ...optionsOf(id), machine, onStopped }));
    await members.add(id, addressOf(id), { voter: false });
  }
  for (let count = 0; count < 600; count++) await first.submit("x");
  assertEquals(reasons.map((reason) => reason instanceof DivergenceError), [true, true, true]);
  for (const replica of replicas) await assertRejects(() => replica.read("all", { consistency: "stale" }));
  assertEquals(first.status().state, "running");
});
