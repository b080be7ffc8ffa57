/** A single node grows with nodes and clients of release 0.6.0, which also opens the directories of this code. */
import { assertEquals } from "@std/assert";
import * as current from "../../mod.ts";
import { recoverDataDirectory } from "../../raft/mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { until } from "../support/until.ts";
import { unpackBundle } from "./bundle.ts";

type Library = typeof current;

const first = "127.0.0.1:7001";
const others = Object.entries({ n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" });
const dataDir = "data";

async function growWith(old: Library, founder: Library): Promise<void> {
  using simulation = new Simulation({ seed: 1 });
  const reboot = (machine: string) => {
    simulation.process(machine).kill();
    return simulation.process(machine).start();
  };
  const start = (library: Library, machine: string, options: Partial<current.NodeOptions> = {}) =>
    library.KvServer.start({ dataDir, platform: reboot(machine), onEvent() {}, ...options });
  const startOthers = () => Promise.all(others.map(([id, listen]) => start(old, id, { id, listen, join: [first] })));
  await simulation.run(async () => {
    const client = reboot("client");
    const clerk = new old.Clerk([first], client);
    await start(founder, "n1");
    assertEquals(await clerk.increment("count"), 1);
    simulation.process("copy").disk.restore(dataDir, simulation.process("n1").disk.image(dataDir), true);
    await startOthers();
    for (const [id, listen] of others) await new old.MembersClient([first], client).add(id, listen);

    // Without n3, a write needs the restarted first node.
    await start(current, "n1");
    simulation.process("n3").kill();
    assertEquals(await clerk.increment("count"), 2);

    const listen = "127.0.0.1:7011";
    await start(current, "copy", { listen });
    assertEquals(await new old.Clerk([listen], client).increment("count"), 2);
    await start(old, "copy", { listen });
    assertEquals(await new old.Clerk([listen], client).increment("count"), 3);

    // The release accepts a cluster id that holds a lineage.
    simulation.process("n2").kill();
    await recoverDataDirectory(dataDir, reboot("n1"));
    await start(old, "n1", { id: "n1", listen: first, peers: { n1: first } });
    assertEquals(await clerk.increment("count"), 3);
    const former = await startOthers();
    const allWait = () => former.every((server) => server.status().waiting.includes("has been replaced"));
    await until("the former members to wait", allWait, { clock: simulation.clock });
  });
}

Deno.test("a single node of either release grows with 0.6.0, restarts unchanged, and is copied and recovered", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-growth-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(directory, { recursive: true }));
  const old: Library = await import(await unpackBundle("0.6.0", directory));
  for (const founder of [current, old]) await growWith(old, founder);
});
