/** A client of release 0.1 contends for a lock with clients that wait in its queue, in virtual time. */
import { assert } from "@std/assert";
import { Lock } from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { type Bundle, unpackBundle } from "./bundle.ts";

Deno.test("a client of 0.1 gets its turn at a lock whose queue is never empty", async () => {
  const directory = await Deno.makeTempDir();
  const old: Bundle & { readonly Lock: typeof Lock } = await import(await unpackBundle("0.1.0-late", directory));
  await Deno.remove(directory, { recursive: true });
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  let lastToken = 0;
  let holders = 0;
  const contend = async (lock: Lock): Promise<number> => {
    let grants = 0;
    for (const endMs = simulation.nowMs + 20_000; simulation.nowMs < endMs; grants++) {
      await using held = await lock.acquire();
      assert(++holders === 1 && held.token > lastToken, "the lock is exclusive, and its tokens increase");
      lastToken = held.token;
      await simulation.sleep(200);
      holders--;
    }
    return grants;
  };
  const grants = await simulation.run(async () => {
    await cluster.startAll();
    const { network, clock, random } = cluster.platform("old");
    const oldLock = new old.Lock(new old.Clerk(cluster.addresses, { network, clock, random }), "job");
    const newLocks = ["a", "b"].map((machine) => new Lock(cluster.client(machine), "job"));
    return await Promise.all([...newLocks, oldLock].map(contend));
  }, { timeoutMs: 60_000 });
  assert(Math.min(...grants) > Math.max(...grants) / 3, `grants: ${grants}`);
});
