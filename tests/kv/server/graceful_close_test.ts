/** `close({ graceMs, waitFor })` of a KvServer, in an app of three instances. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, KvServer, MembersClient } from "../../../mod.ts";
import { oncePerTick } from "../../../kv/adapters/mod.ts";
import { maxQueueNames } from "../../../kv/server/embedded_clerks.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { simulate, simulatedTests } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { throttleDisk } from "../../support/throttled_disk.ts";
import { assertBetween, never } from "../client/queue/world.ts";

const none = { waiting: 0, delayed: 0, running: 0, failed: 0 };
const untilAborted = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
const quiet = { attempts: 1, onError() {} };

class App {
  /** The attempts that the workers have started. */
  attempts = [];

  constructor(readonly simulation: Simulation, readonly cluster: KvCluster) {}

  get leader() {
    return this.cluster.leader();
  }

  get followers() {
    return this.cluster.ids.filter((id) => id !== this.leader);
  }

  queueOn(id, options = {}) {
    return this.cluster.server(id).clerk(options).queue("q");
  }

  /** Opens the queue on all instances, and returns once a job is running on `id`. */
  async runJob(id, handler, options = {}) {
    for (const id of this.cluster.ids) this.queueOn(id);
    await this.queueOn(id).add(null);
    this.work(id, handler, options);
    await this.cluster.until("a job", () => this.attempts.length > 0);
  }

  work(id, handler, options = {}) {
    this.queueOn(id).work((job) => {
      this.attempts.push(job.attempt);
      return handler(job);
    }, { ...quiet, ...options });
  }

  /** Returns how many milliseconds the close took. */
  async close(id, options) {
    const startMs = this.simulation.nowMs;
    await this.cluster.server(id).close(options);
    return this.simulation.nowMs - startMs;
  }

  closeAll(options) {
    return Promise.all(this.cluster.ids.map((id) => this.close(id, options)));
  }

  async countsAfterRestart() {
    await this.cluster.stopAll();
    await this.cluster.startAll();
    return await this.cluster.client().queue("q").counts();
  }
}

const defaults = {
  limitMs: 300_000,
  prepare: (cluster) => cluster.client("setup", { timeoutMs: 60_000 }).put("k", "v"),
  around: (cluster, body, simulation) => body(new App(simulation, cluster), simulation),
};
const quickTest = simulatedTests({ ...defaults, topic: "graceful close" });
const test = slow(quickTest);

quickTest("all instances stop at once, and a job that ends in time is completed", async (app, simulation) => {
  await app.runJob(app.followers[0], () => simulation.sleep(2_000));
  for (const tookMs of await app.closeAll({ graceMs: 5_000 })) assertBetween(tookMs, 1_900, 3_000);
  assertEquals(await app.countsAfterRestart(), none);
});

test("all instances stop at once, and a job that does not end is handed back", async (app) => {
  await app.runJob(app.followers[0], never);
  for (const tookMs of await app.closeAll({ graceMs: 1_000 })) assertBetween(tookMs, 1_000, 3_000);
  assertEquals(await app.countsAfterRestart(), { ...none, waiting: 1 });
});

for (const syncMs of [0, 300]) {
  test(`voters stay for a claim of the first half second, with syncs of ${syncMs} ms`, async (app, simulation) => {
    const [late, early] = app.followers;
    for (const id of app.cluster.ids) app.queueOn(id);
    app.work(late, () => simulation.sleep(1_000));
    await app.queueOn(late).add(null, { delayMs: 1_490 });
    await simulation.sleep(1_000);
    for (const id of app.cluster.ids) throttleDisk(simulation.process(id).disk, () => syncMs);
    const closes = [early, app.leader].map((id) => app.close(id, { graceMs: 5_000 }));
    await simulation.sleep(500);
    await Promise.all([...closes, app.close(late, { graceMs: 5_000 })]);
    assertEquals([app.attempts, await app.countsAfterRestart()], [[1], none]);
  });
}

test("voters stay through a failover", async (app, simulation) => {
  const { leader, followers } = app;
  await app.runJob(followers[0], () => simulation.sleep(2_500));
  const closes = followers.map((id) => app.close(id, { graceMs: 5_000 }));
  await simulation.sleep(500);
  app.cluster.kill(leader, "power");
  await Promise.all(closes);
  assertEquals(await app.countsAfterRestart(), none);
});

test(
  "a voter stays through an election for a claim that the dead leader has not committed",
  async (app, simulation) => {
    const { leader, followers: [late, early] } = app;
    for (const id of app.cluster.ids) app.queueOn(id);
    app.work(late, () => simulation.sleep(1_000));
    await app.queueOn(late).add(null, { delayMs: 1_450 });
    await simulation.sleep(1_000);
    const closed = app.close(early, { graceMs: 5_000 });
    await simulation.sleep(440);
    const { node } = app.cluster.server(early).service;
    const { index } = node.status().last;
    while (node.status().last.index === index) await simulation.sleep(0.1);
    app.cluster.kill(leader, "power");
    // The election takes long enough for the close to notice it.
    simulation.network.disconnect(late, "hold");
    simulation.clock.after(700, () => simulation.network.reconnect(late));
    await Promise.all([closed, app.close(late, { graceMs: 5_000 })]);
    assertEquals([app.attempts, await app.countsAfterRestart()], [[1], none]);
  },
);

test("a voter does not stay for a dead worker, or for a queue that it has not opened", async (app, simulation) => {
  await app.cluster.client().queue("other").add(null);
  app.cluster.client().queue("other").work(never, quiet);
  await app.queueOn(app.leader).add(null);
  app.cluster.client("doomed").queue("q").work(never, { ...quiet, leaseMs: 500 });
  await app.cluster.until("a claim", async () => (await app.queueOn(app.leader).counts()).running === 1);
  simulation.process("doomed").kill();
  await simulation.sleep(2_000);
  const [bystander] = app.followers;
  assertBetween(await app.close(app.leader, { graceMs: 8_000 }), 600, 1_000);
  assertBetween(await app.close(bystander, { graceMs: 8_000 }), 600, 1_000);
});

test("voters stay for a non-voter's job, but a non-voter stays for none", async (app, simulation) => {
  const { cluster } = app;
  const voters = cluster.ids;
  const members = new MembersClient(cluster.addresses, cluster.platform("admin"));
  for (const id of ["busy", "idle"]) {
    await cluster.start(id, { join: cluster.addresses });
    await members.add(id, cluster.address(id), { voter: false });
    app.queueOn(id);
  }
  await app.runJob("busy", () => simulation.sleep(2_000));
  const [idleMs, ...othersMs] = await Promise.all(
    ["idle", "busy", ...voters].map((id) => app.close(id, { graceMs: 5_000 })),
  );
  assertBetween(idleMs, 0, 500);
  for (const tookMs of othersMs) assertBetween(tookMs, 1_900, 3_000);
  assertEquals(await app.countsAfterRestart(), none);
});

test("another instance's endless job cannot extend the bound", async (app) => {
  await app.runJob(app.followers[0], never);
  assertBetween(await app.close(app.leader, { graceMs: 1_000 }), 2_000, 3_000);
});

test("a server forgets the oldest of many queues, but not that of its worker", async (app) => {
  const [worker, producer] = app.followers;
  app.work(app.leader, () => {});
  await app.queueOn(producer).drained();
  await app.cluster.until("an idle worker", async () => await app.cluster.client().count({ prefix: "q/" }) === 1);
  app.work(worker, never);
  const closed = [app.leader, producer].map((id) => {
    const clerk = app.cluster.server(id).clerk();
    for (let at = 0; at < maxQueueNames; at++) clerk.queue(`user/${at}`);
    return app.close(id, { graceMs: 1_000 });
  });
  await app.queueOn(worker).add(null);
  assertBetween(await closed[0], 2_000, 3_000);
  assertBetween(await closed[1], 600, 1_000);
});

for (const gapMs of [0, 300, 2_000]) {
  test(`each instance of an idle app leaves within a second, if they stop ${gapMs} ms apart`, async (app) => {
    await app.cluster.client().put("session", "v", { ttlMs: 60_000 });
    for (const id of app.cluster.ids) {
      app.work(id, () => {});
      void app.cluster.server(id).clerk().election("e").run(untilAborted);
    }
    await app.simulation.sleep(1_000);
    const order = [...app.followers, app.leader];
    const closes = order.map((id, at) =>
      app.simulation.sleep(at * gapMs).then(() => app.close(id, { graceMs: 8_000 }))
    );
    for (const tookMs of await Promise.all(closes)) assertBetween(tookMs, 600, 1_000);
  });
}

test("the last instance of an idle app leaves within a second, although it has inherited the leadership", async (app) => {
  for (const id of app.cluster.ids) app.work(id, () => {});
  await app.simulation.sleep(1_000);
  const closes = [app.leader, ...app.followers].map((id, at) =>
    app.simulation.sleep(at * 290).then(() => app.close(id, { graceMs: 8_000 }))
  );
  for (const tookMs of await Promise.all(closes)) assertBetween(tookMs, 600, 1_000);
});

test("a leader that is cut off keeps the bound, although its transfer would take longer", {
  timing: { electionTimeoutTicks: 200 },
}, async (app, simulation) => {
  const { leader } = app;
  await app.runJob(leader, never);
  simulation.network.disconnect(leader);
  assertBetween(await app.close(leader, { graceMs: 100 }), 1_100, 2_100);
});

test("all Clerks of the server work until the end, also a new one, and are then closed", async (app, simulation) => {
  const server = app.cluster.server(app.leader);
  const idle = server.clerk();
  const made = Promise.withResolvers();
  await app.runJob(app.leader, async () => {
    await simulation.sleep(1_000);
    await idle.put("a", "1");
    const clerk = server.clerk();
    made.resolve(clerk);
    await clerk.queue("q").add(null);
    clerk.queue("q").work(() => {});
    await simulation.sleep(100);
  });
  void idle.close({ graceMs: 9_000 });
  await server.close({ graceMs: 5_000 });
  for (const clerk of [idle, await made.promise]) {
    assertEquals((await assertRejects(() => clerk.get("a"), ClerkError)).code, "closed");
  }
  assertEquals(await app.countsAfterRestart(), { ...none, waiting: 1 });
});

for (const first of ["server", "clerk"]) {
  test(`after a graceful close of the ${first} has begun, plain closes and disposals wait`, async (app, simulation) => {
    const server = app.cluster.server(app.leader);
    const clerk = server.clerk();
    const request = simulation.sleep(1_000).then(() => clerk.increment("late"));
    void { server, clerk }[first].close({ graceMs: 5_000, waitFor: request });
    const startMs = simulation.nowMs;
    const disposals = (first === "clerk" ? [server, clerk] : [server]).map((one) => one[Symbol.asyncDispose]());
    await Promise.race([server.close(), clerk.close(), ...disposals]);
    assertBetween(simulation.nowMs - startMs, 1_000, 1_500);
    assertEquals(await request, 1);
    await server.close();
    assertEquals(server.status().state, "stopped");
  });
}

test(
  "a job with a Clerk of its own ends during a stop, and that Clerk works until the end",
  async (app, simulation) => {
    const server = app.cluster.server(app.leader);
    let own;
    await app.runJob(app.leader, async () => {
      await using clerk = server.clerk();
      own = clerk;
      await simulation.sleep(1_000);
      await clerk.increment("sent");
    });
    const request = simulation.sleep(1_500).then(() => own.increment("sent"));
    assertBetween(await app.close(app.leader, { graceMs: 5_000, waitFor: request }), 1_500, 1_800);
    assertEquals(await request, 2);
    assertEquals((await assertRejects(() => own.get("k"), ClerkError)).code, "closed");
    assertEquals([app.attempts, await app.countsAfterRestart()], [[1], none]);
  },
);

for (
  const [service, run] of Object.entries({
    "a worker": (clerk) => clerk.queue("q").work(() => {}),
    "an election": (clerk) => clerk.election("e").run(untilAborted),
  })
) {
  test(`the disposal of a Clerk that has run ${service} waits for the stop`, async (app, simulation) => {
    const server = app.cluster.server(app.leader);
    const clerk = server.clerk();
    run(clerk);
    void server.close({ graceMs: 5_000 });
    await simulation.sleep(300);
    await clerk[Symbol.asyncDispose]();
    assertEquals(server.status().state, "stopped");
  });
}

const grace = { graceMs: 5_000 };

test("a tick that awaits its server's close holds it until graceMs", async (app, simulation) => {
  const server = app.cluster.server(app.leader);
  const startMs = simulation.nowMs;
  await oncePerTick(server.clerk(), "stop", () => server.close(grace))();
  assertBetween(simulation.nowMs - startMs, 5_000, 5_900);
  assertEquals(server.status().state, "stopped");
});

for (const deadlines of [[Infinity], [Infinity, 5_000], [5_000, Infinity]]) {
  test(`a stop waits for a tick, whatever its deadlines: ${deadlines.join(", ")}`, async (app, simulation) => {
    const server = app.cluster.server(app.leader);
    const started = Promise.withResolvers<void>();
    let hasFinished = false;
    const tick = oncePerTick(server.clerk(), "report", async () => {
      started.resolve();
      await simulation.sleep(3_000);
      hasFinished = true;
    })();
    await started.promise;
    await Promise.all(deadlines.map((graceMs) => server.close({ graceMs })));
    assertEquals(hasFinished, true);
    await tick;
  });
}

test("a tick that disposes of its own Clerk during a stop is still waited for", async (app, simulation) => {
  const server = app.cluster.server(app.leader);
  const clerk = server.clerk();
  const tick = oncePerTick(clerk, "report", async () => {
    await server.clerk()[Symbol.asyncDispose]();
    await simulation.sleep(2_000);
    await clerk.put("report", "sent");
  })();
  await Promise.all([tick, server.close(grace)]);
  assertEquals(await app.cluster.client().get("report"), "sent");
});

test("a wait with a timeout fails while the node still closes, so that its request can answer", async (app) => {
  const server = app.cluster.server(app.leader);
  const clerk = server.clerk();
  await app.cluster.client().lock("l");
  const stateAtFailure = (wait) => wait.catch(() => server.status().state);
  const states = [{ timeoutMs: 60_000 }, {}].map((options) => stateAtFailure(clerk.lock("l", options)));
  await server.close({ graceMs: 5_000 });
  assertEquals(await Promise.all(states), ["running", "stopped"]);
});

test("a Clerk with an earlier deadline ends its loops then, and others as the node has closed", async (app) => {
  const server = app.cluster.server(app.leader);
  const closeWithLoop = (graceMs) => {
    const clerk = server.clerk();
    void clerk.close({ graceMs });
    return Array.fromAsync(clerk.watch({ key: "k" })).catch(() => server.status().state);
  };
  const states = [0, 9_000].map(closeWithLoop);
  assertBetween(await app.close(app.leader, { graceMs: 5_000, waitFor: states[0] }), 600, 1_000);
  assertEquals(await Promise.all(states), ["running", "stopped"]);
});

test("a Clerk with its server's deadline ends its loops as the node has closed", async (app) => {
  const server = app.cluster.server(app.leader);
  const clerk = server.clerk();
  const state = Array.fromAsync(clerk.watch({ key: "k" })).catch(() => server.status().state);
  app.cluster.server(app.followers[0]).close({ graceMs: 9_000, waitFor: never() });
  await Promise.all([clerk, server].map((one) => one.close({ graceMs: 1_000, waitFor: never() })));
  assertEquals(await state, "stopped");
});

test("a node reports that it is closing, and whether it still has work", async (app, simulation) => {
  const [id] = app.followers;
  const server = app.cluster.server(id);
  const ask = async () => {
    const { notReady, closing } = await app.cluster.client().status(server.address);
    return [notReady, closing];
  };
  await app.cluster.until("readiness", () => server.status().notReady === "");
  assertEquals(await ask(), ["", undefined]);
  const closed = server.close({ graceMs: 5_000, waitFor: simulation.sleep(200) });
  assertEquals(server.status().notReady, "the node is closing");
  assertEquals(await ask(), ["the node is closing", "busy"]);
  await simulation.sleep(300);
  assertEquals(await ask(), ["the node is closing", "idle"]);
  await closed;
  assertEquals(server.status().closing, undefined);
});

for (const role of ["leader", "follower", "non-voter"]) {
  test(`without a queue, voters stay for the request and the resignation of a ${role}`, async (app, simulation) => {
    const { cluster } = app;
    const voters = cluster.ids;
    const busy = { leader: app.leader, follower: app.followers[0] }[role] ?? "n4";
    if (role === "non-voter") {
      await cluster.start(busy, { join: cluster.addresses });
      const members = new MembersClient(cluster.addresses, cluster.platform("admin"));
      await members.add(busy, cluster.address(busy), { voter: false });
    }
    const clerk = cluster.server(busy).clerk();
    void clerk.election("e").run((lead) => untilAborted(lead).then(() => simulation.sleep(2_500)));
    await cluster.until("a leader", async () => await clerk.election("e").leader() !== null);
    const others = voters.filter((id) => id !== busy).map((id) => app.close(id, { graceMs: 5_000 }));
    await simulation.sleep(500);
    const request = simulation.sleep(2_000).then(() => clerk.increment("paid"));
    await app.close(busy, { graceMs: 5_000, waitFor: request });
    assertEquals(await request, 1);
    for (const tookMs of await Promise.all(others)) assertBetween(tookMs, 3_000, 3_500);
    await cluster.stopAll();
    await cluster.startAll();
    assertEquals(await cluster.client().election("e").leader(), null);
  });
}

test("a closing instance that is busy for good cannot extend another's bound", async (app) => {
  void app.close(app.followers[0], { graceMs: 60_000, waitFor: never() });
  assertBetween(await app.close(app.leader, { graceMs: 1_000 }), 2_000, 3_000);
});

test("voters stay for a busy peer whose work blocks its event loop", async (app, simulation) => {
  const { leader, followers: [busy, idle] } = app;
  const clerk = app.cluster.server(busy).clerk();
  const others = [leader, idle].map((id) => app.close(id, { graceMs: 10_000 }));
  simulation.clock.after(800, () => simulation.process(busy).pause());
  simulation.clock.after(4_800, () => simulation.process(busy).resume());
  const request = simulation.sleep(5_000).then(() => clerk.increment("paid"));
  await app.close(busy, { graceMs: 10_000, waitFor: request });
  assertEquals(await request, 1);
  for (const tookMs of await Promise.all(others)) assertBetween(tookMs, 5_000, 6_000);
});

test("a busy peer that exits holds nobody", async (app, simulation) => {
  const [busy, idle] = app.followers;
  void app.close(busy, { graceMs: 60_000, waitFor: never() });
  simulation.clock.after(2_000, () => app.cluster.kill(busy));
  assertBetween(await app.close(idle, { graceMs: 60_000 }), 2_000, 2_300);
});

test(
  "a busy peer that falls silent cannot extend the bound, and a silent one holds nobody",
  async (app, simulation) => {
    const { leader, followers: [busy, idle] } = app;
    void app.close(busy, { graceMs: 60_000, waitFor: never() });
    simulation.clock.after(2_000, () => simulation.network.disconnect(busy, "hold"));
    assertBetween(await app.close(idle, { graceMs: 5_000 }), 6_000, 7_000);
    assertBetween(await app.close(leader, { graceMs: 60_000 }), 600, 1_000);
  },
);

/** Returns the timers that are set on `clock` from now on, and have not ended. Each is the stack of its start. */
function timersOf(clock): Set<Error> {
  const timers = new Set<Error>();
  const after = clock.after.bind(clock);
  clock.after = (delayMs, callback) => {
    const start = new Error(`a timer of ${delayMs} ms`);
    timers.add(start);
    const timer = after(delayMs, () => timers.delete(start) && callback());
    return { cancel: () => timers.delete(start) && timer.cancel() };
  };
  return timers;
}

slow.test("graceful close: beside frozen peers, no timer keeps the process alive afterwards", async () => {
  for (const role of ["leader", "follower"]) {
    for (const frozenMs of [0, 300, 1_000, 2_500, 6_000]) {
      await simulate(defaults, async (app, simulation) => {
        const id = role === "leader" ? app.leader : app.followers[0];
        const timers = timersOf(app.cluster.server(id).clerk().clock);
        simulation.network.disconnect(id, "hold");
        await simulation.sleep(frozenMs);
        await app.close(id, { graceMs: 500 });
        await simulation.sleep(1);
        assertEquals([...timers].map(({ stack }) => stack), [], `a ${role} after ${frozenMs} ms`);
      });
    }
  }
});

test("a voter asks again on a new connection", async (app, simulation) => {
  const [late, early] = app.followers;
  await app.cluster.stop(late);
  const closed = app.close(early, { graceMs: 5_000 });
  await simulation.sleep(100);
  await app.cluster.start(late);
  await app.close(late, { graceMs: 5_000, waitFor: simulation.sleep(2_000) });
  assertBetween(await closed, 2_000, 2_600);
});

test("a voter pauses between its dials to a peer that is down", async (app, simulation) => {
  const [down, closing] = app.followers;
  await app.cluster.stop(down);
  const before = simulation.network.counters.refused;
  await app.close(closing, { graceMs: 5_000 });
  // About 15 are the polls of the status. The others are Raft's.
  assertBetween(simulation.network.counters.refused - before, 10, 40);
});

test("a sole member without a queue stays for nobody", { size: 1 }, async (app) => {
  assertBetween(await app.close(app.leader, { graceMs: 5_000 }), 0, 100);
});

test("the earliest deadline of the server and a Clerk counts", async (app) => {
  const server = app.cluster.server(app.leader);
  const startMs = app.simulation.nowMs;
  const ends = [[server.clerk(), 9_000], [server.clerk(), 200], [server, 5_000], [server, 1_000]]
    .map(([one, graceMs]) => one.close({ graceMs, waitFor: never() }).then(() => app.simulation.nowMs - startMs));
  assertEquals((await Promise.all(ends)).map((tookMs) => Math.floor(tookMs / 200) * 200), [1_000, 200, 1_000, 1_000]);
});

test("a plain close leaves the Clerks open, and a later graceful one stops them in order", async (app, simulation) => {
  const { leader } = app;
  const clerk = app.cluster.server(leader).clerk();
  const elected = clerk.election("e").run(untilAborted);
  await app.runJob(leader, () => simulation.sleep(2_000));
  await app.close(leader);
  assertEquals(await clerk.get("k"), "v");
  assertBetween(await app.close(leader, { graceMs: 5_000 }), 1_000, 2_500);
  assertEquals((await assertRejects(() => clerk.get("k"), ClerkError)).code, "closed");
  await elected;
  assertEquals(await app.close(leader, { graceMs: 5_000, waitFor: never() }), 0);
  assertEquals(await app.countsAfterRestart(), none);
});

Deno.test("graceful close: a server without a port waits for no other instance", async () => {
  const clock = new ManualClock();
  const server = await KvServer.inMemory({ clock });
  server.clerk().queue("q");
  await clock.until("a leader", () => server.status().role === "leader");
  const closed = server.close({ graceMs: 5_000 });
  await clock.until("the close", () => server.status().state === "stopped", 200);
  await closed;
});

Deno.test("the plain close of a server without a port does not crash a program with a lead() in the background", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const started = Promise.withResolvers();
  const leading = clerk.election("e").lead(({ signal }) => {
    started.resolve();
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  await started.promise;
  await server.close();
  // The test fails at a rejection that is still unhandled in the next turn of the event loop.
  await new Promise((resolve) => setTimeout(resolve));
  assertEquals((await assertRejects(() => leading, ClerkError)).code, "lockLost");
});

/** Runs a program that can call `gc()`, and returns its output. */
async function outputOf(program) {
  const server = JSON.stringify(import.meta.resolve("../../../kv/kv_server.ts"));
  const args = ["eval", "--no-config", "--v8-flags=--expose-gc", `import { KvServer } from ${server}; ${program}`];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, env: { NO_COLOR: "1" } }).output();
  return new TextDecoder().decode(stdout).replace(/\D\[\d+m/g, "").trim();
}

slow.test("graceful close: a server does not keep its idle Clerks alive", async () => {
  const program = `
    await using server = await KvServer.inMemory();
    const clerks = Array.from({ length: 100 }, () => new WeakRef(server.clerk()));
    await new Promise((resolve) => setTimeout(resolve));
    gc();
    console.log(clerks.filter((clerk) => clerk.deref() !== undefined).length);`;
  assertEquals(await outputOf(program), "0");
});

slow.test("graceful close: it ends the pending call of a Clerk that nobody holds", async () => {
  const program = `
    import { MemoryPlatform } from ${JSON.stringify(import.meta.resolve("../../../mod.ts"))};
    // The other member never starts, so the call stays pending.
    const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2" };
    const platform = new MemoryPlatform();
    const server = await KvServer.start({ id: "n1", listen: peers.n1, peers, dataDir: "n1", platform, onEvent() {} });
    // The module's own frame would hold the Clerk.
    const put = () => server.clerk({ timeoutMs: 5000 }).put("k", "v");
    const call = put().catch(({ code }) => code);
    await new Promise((resolve) => setTimeout(resolve));
    gc();
    await server.close({ graceMs: 0 });
    console.log(await call);`;
  assertEquals(await outputOf(program), "closed");
});

slow.test("graceful close: no background loop ends the process, and one that catches the error gets it", async () => {
  const program = `
    const server = await KvServer.inMemory();
    const clerk = server.clerk();
    const loop = async (items) => { for await (const _ of items); };
    await clerk.lock("l");
    loop(clerk.follow("k"));
    loop(clerk.election("e").observe());
    clerk.lock("l");
    loop(clerk.follow("k")).catch(({ code }) => console.log(code));
    await server.close({ graceMs: 1000 });
    console.log(server.status().state);
    Deno.exit();`;
  assertEquals(await outputOf(program), "closed\nstopped");
});
