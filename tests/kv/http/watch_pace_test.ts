/** Watches of all shards open and close one in each turn of the event loop. */
import { assertEquals } from "@std/assert";
import { HttpApi } from "../../../kv/http/api.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { inWorld } from "../shards/in_world.ts";
import { ApiClient } from "./client.ts";

/** Counts the watches of all ShardClerks that have opened, and whose signal is not aborted yet. */
function countWatches() {
  const { watch } = ShardClerk.prototype;
  const counter = { open: 0, [Symbol.dispose]: () => void Reflect.deleteProperty(ShardClerk.prototype, "watch") };
  ShardClerk.prototype.watch = function (target, options) {
    counter.open++;
    options?.signal?.addEventListener("abort", () => counter.open--);
    return watch.call(this, target, options);
  };
  return counter;
}

for (
  const [prefix, opening, closing] of [
    ["users/", [1, 2, 3], [2, 1, 0]],
    ["users/{ada}/", [3, 3, 3], [0, 0, 0]],
  ] as const
) {
  Deno.test(`http watch: of three watches of ${prefix}, ${opening[0]} open or close in the first turn`, () =>
    inWorld({ groups: [1], servers: 1, shardCount: 4, hashTags: true }, async (world, simulation) => {
      await world.controller().join(world.groups(1));
      const { network, clock, random } = simulation.process("api").start();
      const turnMs = 100;
      const slowTurns = {
        monotonicMs: () => clock.monotonicMs(),
        wallMs: () => clock.wallMs(),
        after: clock.after.bind(clock),
        afterEvents: (callback: () => void) => void clock.after(turnMs, callback),
      };
      const client = new ApiClient(
        new HttpApi(world.controllers, { sharded: true, network, clock: slowTurns, random }),
      );
      await client.brief("GET /v1/kv/connect");
      using watches = countWatches();
      const countInThreeTurns = async () => {
        const counts = [];
        for (const delayMs of [turnMs / 2, turnMs, turnMs]) {
          await simulation.sleep(delayMs);
          counts.push(watches.open);
        }
        await simulation.sleep(turnMs);
        return counts;
      };

      const requests = Promise.all([1, 2, 3].map(() => client.open(`GET /v1/watch?prefix=${prefix}`)));
      assertEquals(await countInThreeTurns(), [...opening]);
      const responses = await requests;
      assertEquals(responses.map(({ status }) => status), [200, 200, 200]);
      for (const { body } of responses) await body?.cancel();
      assertEquals(await countInThreeTurns(), [...closing]);
    }));
}
