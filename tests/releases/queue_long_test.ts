/** A queue is client code, so it works on the servers of the last release that had none. */
import { assertEquals } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { until } from "../support/until.ts";
import { unpackBundle } from "./bundle.ts";

const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
const names = Object.keys(peers);
const addresses = Object.values(peers);
const controllers = ["127.0.0.1:7000"];
const jobs = 40;

/** Starts a store of `release`. */
async function startStore(release: typeof current, simulation: Simulation, isSharded: boolean) {
  const { KvServer, ShardController, ShardServer } = release;
  const node = (id: string, peers: Record<string, string>) => (
    { id, peers, listen: peers[id]!, dataDir: "data", platform: simulation.process(id).start(), onEvent() {} }
  );
  if (!isSharded) return await Promise.all(names.map((id) => KvServer.start(node(id, peers))));
  await KvServer.start({ ...node("c", { c: controllers[0]! }), clusterName: "shard-controller" });
  const servers = await Promise.all(
    names.map((id) => ShardServer.start({ ...node(id, peers), group: 1, controllers })),
  );
  const options = { ...portsOf(simulation, "operator"), shardCount: 4, hashTags: true };
  await new ShardController(controllers, options).join({ 1: addresses });
  return servers;
}

function portsOf(simulation: Simulation, name: string) {
  const { network, clock, random } = simulation.process(name).start();
  return { network, clock, random };
}

for (const isSharded of [false, true]) {
  Deno.test(`a queue in a ${isSharded ? "sharded" : "plain"} store of 0.11.0 outlives a worker and a leader`, async () => {
    using stack = new DisposableStack();
    const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    const release = await import(await unpackBundle("0.11.0", directory));
    using simulation = new Simulation({ seed: 1 });
    const clerkOf = (name: string) => {
      const ports = portsOf(simulation, name);
      return isSharded ? new current.ShardClerk(controllers, ports) : new current.Clerk(addresses, ports);
    };
    const polling = { clock: simulation.clock, intervalMs: 100 };
    await simulation.run(async () => {
      const servers = await startStore(release, simulation, isSharded);
      await using clerk = clerkOf("app");
      const queue = clerk.queue<number>("{q}");
      for (let job = 0; job < jobs; job++) await queue.add(job, { id: `${job}`, delayMs: job % 2 * 500 });
      assertEquals(await queue.add(0, { id: "0" }), null);

      const options = { concurrency: 4, attempts: 3, backoffMs: 10, leaseMs: 2_000, onError() {} };
      clerkOf("lost").queue("{q}").work(() => new Promise(() => {}), options);
      await until("four claims", async () => (await queue.counts()).running === 4, polling);
      simulation.network.disconnect("lost");
      simulation.network.disconnect(names[servers.findIndex((server) => server.status().role === "leader")]!);

      let isBroken = true;
      const worker = queue.work(async ({ data, complete }) => {
        if (isBroken && data < 2) throw new Error("broken");
        await complete({ then: [current.step.increment(`{q}/done/${data}`)] });
      }, options);
      const done = () => Array.fromAsync(clerk.scan({ prefix: "{q}/done/" }), ({ value }) => value);
      await until("two failed jobs", async () => (await queue.counts()).failed === 2, polling);
      assertEquals(await Array.fromAsync(queue.failed(), ({ id, error }) => `${id} ${error}`), [
        "0 broken",
        "1 broken",
      ]);
      isBroken = false;
      assertEquals([await queue.retry("0"), await queue.remove("1")], [true, true]);
      await until("the other jobs", async () => (await done()).length === jobs - 1, polling);
      await worker.close();
      assertEquals(await done(), Array(jobs - 1).fill("1"));
      assertEquals(await clerk.count({ prefix: "{q}/@" }), 0);
    });
  });
}
