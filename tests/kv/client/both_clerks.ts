/** Runs a test with a `Clerk` and with a `ShardClerk`, in virtual time. */
import type { KeyCalls } from "../../../kv/client/key_calls.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { inWorld } from "../shards/in_world.ts";

type AnyClerk = KeyCalls & { lease(options: { ttlMs: number }): Promise<{ id: number } & AsyncDisposable> };

/** Registers both tests. Keys with the same `{tag}` share a shard. */
export function testBothClerks(name: string, run: (clerk: AnyClerk) => Promise<void>): void {
  simulatedTests({ topic: "Clerk", size: 1 })(name, async (cluster) => {
    await using clerk = cluster.client();
    await run(clerk);
  });
  Deno.test(`ShardClerk: ${name}`, () =>
    inWorld({ groups: [1], servers: 1, hashTags: true }, async (world) => {
      await world.controller().join(world.groups(1));
      await run(world.clerk());
    }));
}
