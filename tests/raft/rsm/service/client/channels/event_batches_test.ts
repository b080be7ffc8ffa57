/** Calls from separate I/O events, such as the requests of a web server, share requests. */
import { assertEquals, assertLess } from "@std/assert";
import {
  Clerk,
  connect,
  KvServer,
  replicate,
  ShardClerk,
  ShardController,
  ShardServer,
} from "../../../../../../mod.ts";
import { Simulation } from "../../../../../../raft/testing/mod.ts";

const listen = "127.0.0.1:7001";
const program = { state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } };

function nodeOn(simulation, id = "n1", address = listen) {
  return { id, listen: address, peers: { [id]: address }, dataDir: "/data", platform: simulation.process(id).start() };
}

const clients = {
  async "a Clerk"(simulation, platform) {
    const clerk = new Clerk([listen], platform);
    await KvServer.start(nodeOn(simulation));
    return (key = "n") => clerk.increment(key);
  },
  async "a ShardClerk"(simulation, platform) {
    const controllers = ["127.0.0.1:7002"];
    await KvServer.start({ ...nodeOn(simulation, "c1", controllers[0]), clusterName: "shard-controller" });
    await ShardServer.start({ ...nodeOn(simulation), group: 1, controllers });
    await new ShardController(controllers, { ...platform, shardCount: 4 }).join({ 1: [listen] });
    const clerk = new ShardClerk(controllers, platform);
    return (key = "n") => clerk.increment(key);
  },
  async "replicate()"(simulation) {
    const server = await replicate({ ...nodeOn(simulation), ...program });
    return () => server.call.add();
  },
  async "connect()"(simulation, platform) {
    const remote = connect([listen], platform);
    await replicate({ ...nodeOn(simulation), ...program });
    return () => remote.call.add();
  },
};

for (const [name, start] of Object.entries(clients)) {
  Deno.test(`batches: ${name} sends the first of 50 events alone, and the others together`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const call = await start(simulation, simulation.process("client").start());
      await call();
      const before = simulation.network.requestsTo("n1");
      await Promise.all(Array.from({ length: 50 }, () => simulation.sleep(1).then(call)));
      assertEquals(simulation.network.requestsTo("n1") - before, 2);
    });
  });
}

Deno.test("batches: the calls of one turn to several shards do not wait for each other", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const platform = simulation.process("client").start();
    const call = await clients["a ShardClerk"](simulation, platform);
    const callAll = () => Promise.all([..."abcdef"].map((key) => call(key)));
    await callAll();
    await simulation.sleep(10);
    platform.clock.afterEvents = () => {
      throw new Error("A call has waited");
    };
    assertEquals(await callAll(), [2, 2, 2, 2, 2, 2]);
  });
});

Deno.test("batches: a lone call does not wait for other events, also beside a watch and a lease", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    await KvServer.start(nodeOn(simulation));
    const platform = simulation.process("client").start();
    const clerk = new Clerk([listen], platform);
    const watch = clerk.watch({ key: "idle" });
    await watch.started;
    watch.next().catch(() => {});
    await clerk.lease({ ttlMs: 60_000 });
    platform.clock.afterEvents = () => {
      throw new Error("A call has waited");
    };
    for (let count = 1; count <= 10; count++) assertEquals(await clerk.increment("n"), count);
  });
});

Deno.test("batches: a call waits for the other events, but not for the reply to an earlier call", async () => {
  using simulation = new Simulation({ seed: 1, network: { latency: { minMs: 20, maxMs: 20 } } });
  await simulation.run(async () => {
    const call = await clients["a Clerk"](simulation, simulation.process("client").start());
    await call();
    const endsMs = await Promise.all(
      [1, 2].map((ms) => simulation.sleep(ms).then(() => call(`key ${ms}`)).then(() => simulation.nowMs)),
    );
    assertLess(endsMs[1] - endsMs[0], 10);
  });
});
