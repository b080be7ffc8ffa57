/** Runs a test with a `Clerk` and with a `ShardClerk`, in virtual time. */
import type { KeyCalls } from "../../../kv/client/key_calls.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { inWorld } from "../shards/in_world.ts";

type AnyClerk = KeyCalls & { lease(options: { ttlMs: number }): Promise<{ id: number } & AsyncDisposable> };

/** Registers both tests. Keys with the same `{tag}` share a shard. */
export function testBothClerks(name: string, run: (clerk: AnyClerk) => Promise<void>): void {
  Deno.test(`Clerk: ${name}`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { size: 1 });
      await cluster.startAll();
      await using clerk = cluster.client();
      await run(clerk);
    });
  });
  Deno.test(`ShardClerk: ${name}`, () =>
    inWorld({ groups: [1], servers: 1, hashTags: true }, async (world) => {
      await world.controller().join(world.groups(1));
      await run(world.clerk());
    }));
}
