/** A jump of a node's wall clock is unchecked until a majority has answered; see `raft/members/clocks.ts`. */
import { assert, assertAlmostEquals, assertEquals, assertLess } from "@std/assert";
import { encodeRequest } from "../../../raft/members/shared/protocol.ts";
import { simulatedTests, started } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "../replicate/app_cluster.ts";

const hourMs = 3_600_000;
const test = simulatedTests({ topic: "clock jumps", prepare: (_, simulation) => simulation.sleep(2_000) });

function jump({ simulation }, ids, byMs = hourMs) {
  for (const id of ids) simulation.process(id).time.jumpWall(byMs);
}

/** Drops all requests for a member's clock from now on. */
function silenceClocks({ network }) {
  const request = encodeRequest({ kind: "time" }).join();
  network.intercept(({ bytes }) => bytes.join().endsWith(request) ? { kind: "drop" } : null);
}

test("right after a suspend, an old key is gone, and a new one gets its whole TTL", async (cluster, simulation) => {
  await using clerk = cluster.client();
  await clerk.put("old", "value", { ttlMs: 600_000 });
  jump(cluster, cluster.ids);
  const [old] = await Promise.all([clerk.get("old"), clerk.put("new", "value", { ttlMs: 600_000 })]);
  assertEquals(old, "");
  await simulation.sleep(5_000);
  assertAlmostEquals(await clerk.ttl("new"), 595_000, 1_000);
});

test("short suspends add up", async (cluster, simulation) => {
  await using clerk = cluster.client();
  for (let count = 0; count < 12; count++) {
    jump(cluster, cluster.ids, 900);
    await clerk.put("key", "value", { ttlMs: 600_000 });
  }
  await simulation.sleep(5_000);
  assertAlmostEquals(await clerk.ttl("key"), 595_000, 1_000);
});

test("a leader whose clock alone jumps is soon outvoted, even while a member is down", async (cluster, simulation) => {
  await using clerk = cluster.client();
  await clerk.put("key", "value", { ttlMs: 600_000 });
  cluster.kill(cluster.ids.find((id) => id !== cluster.leader()));
  jump(cluster, [cluster.leader()]);
  const startMs = simulation.nowMs;
  await clerk.put("other", "value");
  assertLess(simulation.nowMs - startMs, 100);
  assertAlmostEquals(await clerk.ttl("key"), 600_000, 2_000);
});

slow(test)("a leader that gets no answers goes on with the time from before its jump", async (cluster, simulation) => {
  await using clerk = cluster.client();
  await clerk.put("key", "value", { ttlMs: 600_000 });
  silenceClocks(simulation);
  jump(cluster, [cluster.leader()]);
  assertEquals(await cluster.server(cluster.leader()).clerk().get("key", { consistency: "stale" }), "value");
  await clerk.put("other", "value", { timeoutMs: 10_000 });
  assertAlmostEquals(await clerk.ttl("key"), 595_000, 2_000);
});

const reminders = {
  start: started(AppCluster),
  state: () => ({ hasRung: false }),
  commands: {
    set: (_state, delayMs, { after }) => after(delayMs, "ring"),
    ring: (state) => void (state.hasRung = true),
    look: (state, _, { clusterTimeMs }) => ({ hasRung: state.hasRung, clusterTimeMs }),
  },
};

slow(test)(
  "a timer that is set right after a suspend waits for its whole delay",
  reminders,
  async (cluster, simulation) => {
    const app = cluster.server(cluster.leader());
    await app.call.look();
    jump(cluster, cluster.ids);
    await app.call.set(20_000);
    await simulation.sleep(15_000);
    assert(!(await app.call.look()).hasRung);
    await cluster.until("the timer", async () => (await app.call.look()).hasRung);
  },
);

slow(test)(
  "a jump of the leader's clock alone neither fires a timer nor reaches a command",
  reminders,
  async (cluster, simulation) => {
    const app = cluster.server(cluster.leader());
    await app.call.set(600_000);
    jump(cluster, [cluster.leader()]);
    assertAlmostEquals((await app.call.look()).clusterTimeMs, simulation.clock.wallMs(), 1_100);
    await simulation.sleep(5_000);
    assert(!(await app.call.look()).hasRung);
  },
);
