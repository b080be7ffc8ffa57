/** Enough watches for a watch set work between this code and every release, in both directions, in virtual time. */
import { assertEquals } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { SimulatedCluster } from "../support/simulated_cluster.ts";
import { unpackBundle } from "./bundle.ts";
import { comparedReleases } from "./releases.ts";

for (const name of ["0.1.0-early", ...comparedReleases.map(({ name }) => name)]) {
  Deno.test(`many watches work with servers and clients of ${name}`, async () => {
    const directory = await Deno.makeTempDir();
    const released: typeof current = await import(await unpackBundle(name, directory));
    await Deno.remove(directory, { recursive: true });
    await watchMany(released, current);
    await watchMany(current, released);
  });
}

async function watchMany({ KvServer }: typeof current, { Clerk }: typeof current): Promise<void> {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new SimulatedCluster<current.KvServer, current.KvServerOptions, current.Clerk, current.ClerkOptions>(
    simulation,
    { start: (options) => KvServer.start(options), connect: (addresses, options) => new Clerk(addresses, options) },
  );
  await simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    const watches = Array.from({ length: 20 }, () => clerk.watch({ key: "a" }));
    await Promise.all(watches.map(({ started }) => started));
    for (const version of [1, 2]) {
      const events = Promise.all(watches.map((watch) => watch.next()));
      await simulation.sleep(100);
      await clerk.put("a", "");
      for (const { value } of await events) assertEquals(value?.kind === "put" && value.version, version);
    }
  }, { timeoutMs: 4_000 });
}
