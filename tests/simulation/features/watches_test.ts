/**
 * At the end of a run, an auditor client takes over each watch to check that all changes arrive. The previous client
 * may still be watching at that time. The events that it still receives must not count as duplicates.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk } from "../../../kv/client/clerk.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { CalmWorld } from "../world/calm_world.ts";
import type { FeatureClient } from "./feature_context.ts";
import { WatchesWorkload } from "./watches.ts";

Deno.test("a client that has handed over a watch no longer reports the events of that watch", async () => {
  using world = new CalmWorld();
  const { simulation, counters, violations, cluster, monitor } = world;
  const workload = new WatchesWorkload({
    simulation,
    counters,
    hasAccurateClocks: true,
    onViolation: (violation) => violations.push(violation),
    onExecuted: (listener) => monitor.operationListeners.push(listener),
  });
  function client(name: string, number: number): FeatureClient {
    const { network, clock, random } = simulation.process(name).start();
    const clerk = new Clerk(cluster.addresses, { network, clock, random, timeoutMs: Infinity });
    return {
      name,
      number,
      clerk,
      sessionless: clerk,
      random: new SeededRandom(number),
      sleep: (delayMs) => sleep(clock, delayMs),
    };
  }
  await simulation.run(async () => {
    cluster.start("n1");
    const writer = client("writer", 0);
    await writer.clerk.put("watch/a", "1");
    const [first, second, auditor] = [client("first", 1), client("second", 1), client("auditor", 3)];
    // Both clients and the auditor continue the watch of the first target.
    const turns = [workload.turn(first), workload.turn(second)];
    await simulation.sleep(500);
    const audit = workload.audit(auditor);
    for (let at = 2; at < 6; at++) await writer.clerk.put("watch/a", String(at));
    await Promise.all([...turns, audit]);
    assertEquals(violations.map(String), []);
    assert(counters.of("leader elected") > 0);
  }, { timeoutMs: 600_000 });
});
