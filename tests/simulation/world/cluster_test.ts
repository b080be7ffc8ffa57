/**
 * Tests of the checks that a simulated cluster makes on its servers.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { CalmWorld } from "./calm_world.ts";

Deno.test("it is a violation if a node reports corruption on an intact disk, even if the node repairs itself", async () => {
  using world = new CalmWorld({});
  await world.simulation.run(async () => {
    await world.restart();
    await world.restart();
    assertEquals(world.violations, []);
    const { disk } = world.cluster.process("n1");
    world.cluster.kill("n1", { kind: "process" });
    // The file that a repair leaves behind.
    disk.restore("data", new Map([...disk.image("data"), ["damaged-2-wal-000000000001.log", new Uint8Array(9)]]));
    await world.restart();
    const [found] = world.violations;
    assertEquals(found?.check, "damage");
    assertMatch(found?.message ?? "", /^n1#3 has found damage .*: damaged-2-wal-000000000001\.log$/);
  });
});

Deno.test("segments roll over at the size set in the plan, and a node that starts with several segments is counted", async () => {
  for (const [walLimits, several] of [[{}, 0], [{ segmentBytes: 200, minimumSegmentBytes: 100 }, 3]] as const) {
    using world = new CalmWorld(walLimits);
    await world.simulation.run(async () => {
      for (let life = 0; life < 4; life++) await world.restart();
      assertEquals([world.segments > 1, world.counters.of("start from several segments")], [several > 0, several]);
      assertEquals(world.violations, []);
    });
  }
});
