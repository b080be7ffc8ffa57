/** Commit notices and expiry marks between this code and earlier releases, in virtual time. */
import { assertEquals, assertLess } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { KvCluster, SimulatedCluster } from "../support/simulated_cluster.ts";
import { unpackBundle } from "./bundle.ts";
import { comparedReleases } from "./releases.ts";

async function load(name: string): Promise<typeof current> {
  const directory = await Deno.makeTempDir();
  const released = await import(await unpackBundle(name, directory));
  await Deno.remove(directory, { recursive: true });
  return released;
}

/** Asserts that the watch reports the put of "k", and then exactly this deletion. */
async function assertDeletion(watch: current.Watch, mark: { readonly isExpired?: true }): Promise<void> {
  assertEquals((await watch.next()).value?.kind, "put");
  const { value } = await watch.next();
  assertEquals(value, { kind: "delete", key: "k", index: value?.index ?? 0, isLast: true, ...mark });
}

for (const name of ["0.1.0-early", ...comparedReleases.map(({ name }) => name)]) {
  Deno.test(`a client of ${name} sees an expiry as a plain deletion`, async () => {
    const { Clerk } = await load(name);
    using simulation = new Simulation({ seed: 1 });
    const cluster = new KvCluster(simulation, { size: 1 });
    await simulation.run(async () => {
      await cluster.startAll();
      const clerk = new Clerk(cluster.addresses, cluster.platform());
      // Enough for a watch set.
      const watches = Array.from({ length: 20 }, () => clerk.watch({ key: "k" }));
      await Promise.all(watches.map(({ started }) => started));
      await cluster.client().put("k", "v", { ttlMs: 200 });
      await Promise.all(watches.map((watch) => assertDeletion(watch, {})));
    }, { timeoutMs: 30_000 });
  });
}

Deno.test("beside a node of 0.11.0, a new node marks expiry under either leader, and speeds up its follower", async () => {
  const old = await load("0.11.0");
  using simulation = new Simulation({ seed: 1 });
  const cluster = new SimulatedCluster<current.KvServer, current.KvServerOptions, current.Clerk, current.ClerkOptions>(
    simulation,
    {
      start: (options) => (options.id === "n1" ? old : current).KvServer.start(options),
      connect: (addresses, options) => new current.Clerk(addresses, options),
    },
  );
  const watchAt = async (id: string, reportsExpiry = true): Promise<current.Watch> => {
    const watch = cluster.client("client", {}, [cluster.address(id)]).watch({ key: "k" }, { reportsExpiry });
    await watch.started;
    return watch;
  };
  await simulation.run(async () => {
    await cluster.startAll();
    const writer = cluster.client();
    await writer.put("first", "");
    for (const leader of ["n1", "n2"]) {
      await new current.MembersClient(cluster.addresses, cluster.platform()).lead(leader);
      const [atOld, atNew] = await Promise.all([watchAt("n1"), watchAt("n3")]);
      await writer.put("k", "v", { ttlMs: 200 });
      // An old follower redirects a query that it does not know to the leader.
      const oldMark = leader === "n1" ? {} : { isExpired: true } as const;
      await Promise.all([assertDeletion(atOld, oldMark), assertDeletion(atNew, { isExpired: true })]);
    }
    const watch = await watchAt("n1", false);
    for (let round = 0; round < 5; round++) {
      const seenMs = watch.next().then(() => simulation.nowMs);
      await simulation.sleep(113);
      await writer.put("k", "v");
      const writtenMs = simulation.nowMs;
      assertLess(await seenMs - writtenMs, 5);
    }
  }, { timeoutMs: 60_000 });
});
