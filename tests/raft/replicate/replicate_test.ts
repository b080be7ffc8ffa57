import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { MemoryPlatform } from "../../../raft/server/platform.ts";
import { CommandError } from "../../../raft/replicate/program/calls.ts";
import { replicate } from "../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../raft/replicate/state/copy.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "./app_cluster.ts";
import { slow } from "../../support/slow.ts";
import { failingOn } from "../../releases/old_disks/programs.ts";
import { restoreOldDisks } from "../../releases/old_disks/restore.ts";

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const state = () => ({ accounts: { ann: 100, bob: 100, cyd: 100 } as Record<string, number>, log: [] as string[] });
type Bank = ReturnType<typeof state>;

const bank = {
  state,
  commands: {
    transfer({ accounts, log }: Bank, { from, to, amount }: Transfer) {
      accounts[to] = (accounts[to] ?? 0) + amount;
      log.push(`${from} ${to} ${amount}`);
      accounts[from] = (accounts[from] ?? 0) - amount;
      if (accounts[from] < 0) throw new Error("not enough money");
      return accounts[from];
    },
  },
};

Deno.test("replicate: calls on all nodes are executed, reads see them, and a call that throws changes nothing", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const nodes = await new AppCluster(simulation, bank).startAll();
    for (const [at, node] of nodes.entries()) {
      assertEquals(await node.call.transfer({ from: "ann", to: "bob", amount: 10 }), 90 - 10 * at);
      const error = await assertRejects(
        () => node.call.transfer({ from: "ann", to: "cyd", amount: 1000 }),
        CommandError,
      );
      assertEquals(error.message, "not enough money");
    }
    for (const node of nodes) {
      assertEquals(await node.read(({ accounts }) => ({ ...accounts })), { ann: 70, bob: 130, cyd: 100 });
      assertEquals(await node.read(({ log }) => log.length), 3);
    }
    for (const node of nodes) await node[Symbol.asyncDispose]();
  });
});

slow.test("replicate: a bad command or argument is rejected with a reason, changes nothing, and the next call works", async () => {
  const platform = new MemoryPlatform();
  const address = "127.0.0.1:7001";
  await using node = await replicate({
    id: "n1",
    listen: address,
    peers: { n1: address },
    dataDir: "data",
    platform,
    state: () => ({ calls: 0, numbers: [] as number[] }),
    commands: {
      count: (state, by: number) => state.calls += by,
      // TypeScript rejects this, but `deno run` does not check types.
      later: (async (state: { calls: number }) => {
        state.calls += 100;
        await Promise.resolve();
        state.calls += 100;
      }) as unknown as () => void,
      fill(state, count: number) {
        for (let number = 0; number < count; number++) state.numbers.push(number);
      },
      shout: (state, length: number) => {
        state.calls += 100;
        return "a".repeat(length);
      },
    },
  });
  const call = node.call as unknown as Record<string, (argument?: unknown) => Promise<unknown>>;
  const cases: readonly (readonly [name: string, argument: unknown, message: string])[] = [
    ["later", undefined, "Commands and reads cannot be async"],
    ["fill", 10_001, "in a ReplicatedMap"],
    ["shout", 2_000_000, "is the limit"],
    ["count", () => 1, "argument is a function"],
    ["cuont", 1, 'the program of the leader has no command "cuont"; it has count'],
    ["constructor", 1, "has no command"],
  ];
  for (const [at, [name, argument, message]] of cases.entries()) {
    const error = await assertRejects(async () => await call[name]?.(argument), Error);
    assertStringIncludes(error.message, message);
    assertEquals(await node.call.count(1), at + 1);
  }
  // @ts-expect-error: a read cannot write.
  await assertRejects(() => node.read((state) => state.calls = 5), StateError);
  assertEquals(await node.read(({ calls }) => calls), cases.length);
});

Deno.test("replicate: an aborted first read does not fail other calls", async () => {
  const address = "127.0.0.1:7001";
  await using node = await replicate({
    id: "n1",
    listen: address,
    peers: { n1: address },
    dataDir: "data",
    platform: new MemoryPlatform(),
    state: () => ({ calls: 0 }),
    commands: { count: (state, by: number) => state.calls += by },
  });
  const aborted = new AbortController();
  const read = assertRejects(() => node.read(({ calls }) => calls, { signal: aborted.signal }));
  const counted = node.call.count(2);
  aborted.abort();
  await read;
  assertEquals(await counted, 2);
});

slow.test("replicate: replicas do not diverge if a command throws a different error message on each of them", async () => {
  using simulation = new Simulation({ seed: 2 });
  await simulation.run(async () => {
    const stops: unknown[] = [];
    const cluster = new AppCluster(simulation, {
      state: () => ({}),
      commands: failingOn(""),
      onStopped: (error) => error !== null && stops.push(error),
    });
    // In cluster version 3, every replica runs the command. From version 4 on, only the leader runs it.
    await restoreOldDisks(simulation, "failed calls, version 3");
    const nodes = await Promise.all(cluster.ids.map((id) => cluster.start(id, { commands: failingOn(id) })));
    await assertRejects(() => cluster.server("n1").call.fail(), CommandError);
    for (const node of nodes) await node.read(() => null);
    assertEquals(stops, []);
    for (const node of nodes) await node[Symbol.asyncDispose]();
  });
});

slow.test("replicate: a new command is rejected while the leader runs the old program, and no node stops", async () => {
  using simulation = new Simulation({ seed: 3 });
  await simulation.run(async () => {
    const stops: unknown[] = [];
    const newer = { ...bank.commands, reset: ({ log }: Bank) => log.length = 0 };
    const cluster = new AppCluster(simulation, {
      state,
      commands: bank.commands as typeof newer,
      onStopped: (error) => error !== null && stops.push(error),
    });
    await cluster.startAll();
    const reset = async (id: string): Promise<string> => {
      const node = cluster.server(id);
      await node.call.transfer({ from: "ann", to: "bob", amount: 1 });
      return await node.call.reset().then(() => "done", (error) => error.message);
    };
    assertStringIncludes(await reset("n1"), 'the program of the leader has no command "reset"; it has transfer');
    for (const id of cluster.ids) {
      await cluster.stop(id);
      await cluster.start(id, { commands: newer });
    }
    for (const id of cluster.ids) assertEquals(await reset(id), "done");
    assertEquals(stops, []);
    await cluster.stopAll();
  });
});

Deno.test("replicate: an initial state that is too large is rejected with advice", async () => {
  const address = "127.0.0.1:7001";
  await using node = await replicate({
    id: "n1",
    listen: address,
    peers: { n1: address },
    dataDir: "data",
    platform: new MemoryPlatform(),
    state: () => ({ texts: new ReplicatedMap<number, string>([[1, "a".repeat(600_000)], [2, "b".repeat(600_000)]]) }),
    commands: { size: ({ texts }) => texts.size },
  });
  await assertRejects(() => node.call.size(), StateError, "add the rest with commands");
  await assertRejects(() => node.read(({ texts }) => texts.size), StateError, "add the rest with commands");
});
