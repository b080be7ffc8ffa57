/** The warning about a `snapshot()` that blocks its node. */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ReplicatedStateMachine } from "../../../../mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";

for (const [blockedMs, isReported] of [[100, false], [200, true]] as const) {
  Deno.test(`a snapshot() of ${blockedMs} ms is ${isReported ? "" : "not "}reported`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const platform = simulation.process("n1").start();
    const monotonicMs = platform.clock.monotonicMs.bind(platform.clock);
    let snapshots = 0;
    using _ = stub(platform.clock, "monotonicMs", () => monotonicMs() + snapshots * blockedMs);
    const events: string[] = [];
    await simulation.run(async () => {
      await using node = await ReplicatedStateMachine.start({
        dataDir: "data",
        platform,
        maxRaftState: 4096,
        onEvent: ({ event }) => void events.push(event),
        machine: {
          apply: (_command: string) => null,
          snapshot() {
            snapshots++;
            return { async *chunks() {}, release() {} };
          },
          async restore() {},
        },
      });
      while (snapshots === 0) await node.submit("x".repeat(1000));
    });
    assertEquals(events.includes("snapshotSlow"), isReported);
  });
}
