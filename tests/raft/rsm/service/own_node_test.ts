/** Tests what clients see when their node fails or closes, or another store takes its port. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Clerk, KvServer, RaftServer, replicate, ReplicatedStateMachine } from "../../../../mod.ts";
import { ShardClerk, ShardController, ShardServer } from "../../../../kv/mod.ts";
import { Journal } from "../../node/support/journal.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

const address = "127.0.0.1:7001";

const test = simulatedTests({
  topic: "own node",
  start(simulation) {
    const process = simulation.process("n1");
    const platform = process.start();
    const start = (dataDir: string) => KvServer.start({ dataDir, platform });
    return { simulation, platform, start, disk: process.disk };
  },
});

for (const use of ["after a call", "before its first call", "of a node that closed at once"]) {
  slow(test)(`a client ${use} refuses the next store, and returns to its own`, async ({ simulation, start }) => {
    const first = await start("first");
    await using clerk = first.clerk();
    await using client = first.service.client();
    if (use === "after a call") await clerk.get("a");
    if (use === "before its first call") await simulation.sleep(2_000);
    await first.close();
    {
      await using second = await start("second");
      await second.clerk().put("a", "second");
      await assertRejects(() => clerk.delete("a"), Error, "another cluster");
      await assertRejects(() => clerk.get("a", { consistency: "stale" }), Error, "another cluster");
      await assertRejects(() => Array.fromAsync(clerk.snapshot()), Error, "another cluster");
      await assertRejects(() => client.read({ kind: "lock", name: "a" }), Error, "another cluster");
      assertEquals(await second.clerk().get("a"), "second");
    }
    await using _again = await start("first");
    assertEquals(await clerk.increment("a"), 1);
  });
}

/** Starts a node, and returns a function that writes to it. */
const kinds = {
  async KvServer(options) {
    const clerk = (await KvServer.start(options)).clerk();
    return () => clerk.put("a", "1");
  },
  async replicate(options) {
    const app = await replicate({ ...options, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
    return () => app.call.add();
  },
  async RaftServer(options) {
    const raft = await RaftServer.start({ ...options, apply() {} });
    return () => raft.propose(new Uint8Array(1));
  },
  async ReplicatedStateMachine(options) {
    const replica = await ReplicatedStateMachine.start({ ...options, machine: new Journal() });
    return () => replica.submit("line");
  },
  async ShardServer(options, simulation) {
    const platform = simulation.process("controller").start();
    await KvServer.start({ dataDir: "data", platform, clusterName: "shard-controller" });
    const listen = "127.0.0.1:7002";
    await ShardServer.start({ ...options, id: "g1", listen, peers: { g1: listen }, group: 1, controllers: [address] });
    await new ShardController([address], platform).join({ 1: [listen] });
    const clerk = new ShardClerk([address], platform);
    return () => clerk.put("a", "1");
  },
};

for (const [kind, start] of Object.entries(kinds)) {
  test(`${kind} reports a failure once, and its calls carry the cause`, async ({ simulation, platform, disk }) => {
    const reported = [];
    const failures = [];
    const write = await start({
      dataDir: "data",
      platform,
      onEvent: ({ event, message }) => event === "failed" && reported.push(message),
      onStopped: (error) => failures.push(error),
    }, simulation);
    await write();
    await simulation.sleep(2_000);
    disk.inject({ operation: "sync", effect: "error" });
    const errors = [await assertRejects(write), await assertRejects(write)];
    assertEquals(reported, [failures[0].message]);
    for (const error of errors) {
      // A remote client gets only the text.
      if (kind === "ShardServer") assertStringIncludes(error.message, "a failure of its storage (EIO)");
      else assert(error.cause === failures[0], error.message);
    }
  });
}

test("a call's message, which may reach anybody, does not quote the failure", async ({ platform, start, disk }) => {
  const own = (await start("private-path")).clerk();
  await own.put("a", "1");
  disk.inject({ operation: "sync", effect: "error" });
  assertStringIncludes((await assertRejects(() => own.put("a", "2"))).cause.message, "private-path");
  for (const clerk of [own, new Clerk([address], platform)]) {
    const { message } = await assertRejects(() => clerk.get("a"), Error, "stopped after a failure");
    assert(!message.includes("private-path"), message);
  }
});

for (const listener of ["", "onEvent", "onStopped"]) {
  test(`replicate prints a failure only without a listener: ${listener || "none"}`, async ({ platform, disk }) => {
    const printed = [];
    using _error = stub(console, "error", (...parts) => printed.push(parts.at(-1)));
    const write = await kinds.replicate({ dataDir: "data", platform, ...listener && { [listener]() {} } });
    await write();
    disk.inject({ operation: "sync", effect: "error" });
    const { cause } = await assertRejects(write);
    assertEquals(printed, listener === "" ? [cause] : []);
  });
}
