/** A sole voter's start waits for its replay, but never for something that may not come. */
import { assertEquals, assertGreater, assertLess, assertNotEquals } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { countWork } from "../../../raft/common/hooks/work.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { simulate } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";

/** Kills a cluster after 30 writes. Then runs `body`, during which each write first calls `onApply`. */
async function afterKill(
  size: number,
  onApply: () => void,
  body: (cluster: KvCluster, simulation: Simulation) => Promise<void>,
): Promise<void> {
  using stack = new DisposableStack();
  await simulate(
    { cost: { unitMs: 0.001, maxTurnUnits: Infinity }, size, onEvent() {}, onStopped() {} },
    async (cluster, simulation) => {
      const clerk = cluster.client();
      for (let n = 1; n <= 30; n++) await clerk.put("k", `${n}`);
      for (const id of cluster.ids) cluster.kill(id);
      const apply = stack.adopt(KvMachine.prototype.apply, (apply) => KvMachine.prototype.apply = apply);
      KvMachine.prototype.apply = function (operation, context) {
        if (operation.kind === "put") onApply();
        return apply.call(this, operation, context);
      };
      await body(cluster, simulation);
    },
  );
}

const takeOneSecond = (): void => countWork(1e6);

Deno.test("start: a sole voter answers the first call, although its replay takes longer than a timeout", () =>
  afterKill(1, takeOneSecond, async (cluster, simulation) => {
    const server = await cluster.start("n1");
    assertGreater(simulation.nowMs, 25_000);
    assertEquals(await server.clerk().get("k"), "30");
  }));

Deno.test("start: a long replay is not repeated, although the log is short", () =>
  afterKill(1, takeOneSecond, async (cluster, simulation) => {
    await cluster.start("n1");
    await simulation.sleep(1_000);
    cluster.kill("n1");
    const beganMs = simulation.nowMs;
    const server = await cluster.start("n1");
    assertEquals(await server.clerk().get("k"), "30");
    assertLess(simulation.nowMs - beganMs, 1_000);
  }));

Deno.test("start: a member of a larger cluster does not wait for a leader", () =>
  afterKill(3, takeOneSecond, async (cluster, simulation) => {
    const beganMs = simulation.nowMs;
    await cluster.start("n1");
    assertLess(simulation.nowMs - beganMs, 4_000);
  }));

Deno.test("start: a replay that fails ends the wait", () =>
  afterKill(1, () => {
    throw new Error("broken");
  }, async (cluster) => {
    const server = await cluster.start("n1");
    assertNotEquals(server.service.node.failure, null);
  }));
