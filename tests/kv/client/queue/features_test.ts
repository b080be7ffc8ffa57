/** A queue meets a full store, tokens, shards, a server without a port, and a restore. */
import { assert, assertEquals, assertMatch, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { oncePerTick } from "../../../../kv/adapters/mod.ts";
import { Clerk, ClerkError, KvServer, step } from "../../../../kv/mod.ts";
import { restoreBackup } from "../../../../raft/rsm/admin/backup.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { settlesWithin } from "../../../simulation/checks/healing_context.ts";
import { addToken } from "../../../simulation/operations/administration.ts";
import { dataDir, RecoveryHosts } from "../../../simulation/recoveries/machines.ts";
import { until } from "../../../support/until.ts";
import { captureWarnings } from "../../../support/warnings.ts";
import { inWorld } from "../../shards/in_world.ts";
import { assertBetween, fail, inQueueWorld, never, numbers, test, testBoth } from "./world.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("queue: without onError, an embedded Clerk's failures go to onEvent, with their causes and stacks", async () => {
  const events: string[] = [];
  const lines: unknown[] = [];
  using _log = stub(console, "error", (...parts) => void lines.push(parts));
  await using server = await KvServer.inMemory({
    onEvent: ({ event, message }) => event.endsWith("Failed") && events.push(`${event} ${message}`),
  });
  await using clerk = server.clerk();
  const handler = () => Promise.reject(new Error("not sent", { cause: new Error("no route") }));
  for (const [id, onError] of [["a", undefined], ["b", () => {}], ["c", fail]] as const) {
    const queue = clerk.queue(id);
    await queue.add(0, { id });
    await using _worker = queue.work(handler, { attempts: 1, onError });
    await queue.drained();
  }
  await oncePerTick(clerk, "report", fail)();
  await using _mirror = await clerk.mirror({ prefix: "flags/" }, { onChange: fail });
  await clerk.put("flags/a", "");
  await until("four events", () => events.length >= 4);

  assertEquals(events.map((text) => text.split("\n")[0].replace(/report:\S+/, "report")), [
    'jobFailed queue "a": attempt 1 at job "a" has failed: not sent: no route',
    'clerkTaskFailed queue "c": onError has thrown: planned',
    "jobFailed the job of report failed, and is not retried: planned",
    "clerkTaskFailed a callback of mirror() has thrown: planned",
  ]);
  assertMatch(events[0], /\n +at handler /);
  assertEquals(lines, []);
});

slow(testBoth)(
  "in a full store, a job survives its worker, is retried, fails and completes",
  async (world, simulation) => {
    await world.add("a");
    await world.queue.add(0, { id: "é", delayMs: 3_600_000 });
    await world.fill();
    world.work(never, { leaseMs: 500 }, "dies");
    await world.started(1);
    simulation.process("dies").kill();
    world.work(
      ({ id, complete }) =>
        id === "a" ? Promise.reject("é and more ".repeat(9)) : complete({ then: [step.put("{q}", "")] }),
      { leaseMs: 500, attempts: 11, backoffMs: 0.01 },
    );
    await world.until(async () => (await world.failed()).length > 0);
    assertEquals(await world.failed(), [{ id: "a", data: "a", attempts: 11, error: "? and more ? and more " }]);
    simulation.process("w1").time.jumpWall(3_600_000);
    await world.started(12);
    await world.drained();
    assert(await world.queue.remove("a"));
    assertEquals(await world.stored("jobs/"), {});
  },
);

slow(test)("workers that have started in a full store share the jobs once it has space", async (world, simulation) => {
  const machines = ["w1", "w2", "w3", "w4"];
  const claims = world.calls("txn", machines);
  await world.add(...numbers(150).map((at) => `${at} of 150`));
  await world.fill();
  for (const machine of machines) world.work(() => simulation.sleep(20), {}, machine);
  await world.drained();
  assertBetween(claims.length / 150, 1, 1.3);
});

slow.test("sharded queue: above the quota, a worker says why it is stuck, and can be closed", () =>
  inQueueWorld(async (world, simulation) => {
    // One in each group.
    for (const key of ["{q}filler", "{r}filler"]) await world.clerk.put(key, "x".repeat(600_000));
    const gate = Promise.withResolvers<void>();
    await world.add("a");
    const worker = world.work(() => gate.promise.then(fail));
    await world.started(1);
    await world.store.move();
    gate.resolve();
    await world.until(() => world.errors.length > 1);
    assertMatch(world.errors[1]!, /^worker: .*full/);
    assert(await settlesWithin(simulation, worker.close(), 1_000));
    world.work();
    await world.clerk.delete("{r}filler");
    await world.drained();
    assertEquals(world.attempts, ["a#1", "a#2"]);
  }, true));

test("a token for the queue's name is enough", async (world, simulation) => {
  const { cluster } = world.store;
  const { network, clock, random } = cluster.platform("operator");
  const add = (name: string, prefix: string | null, token?: string) => {
    const rights = { name, prefix, read: true, write: true, admin: prefix === null };
    return addToken(cluster.addresses, { network, clock, random, token, timeoutMs: 5_000 }, rights);
  };
  const token = await add("app", "mails/", await add("admin", null));
  const clerk = world.store.clerk("app", token);
  await assertRejects(() => clerk.queue("other").add(0), ClerkError, "token");
  const queue = clerk.queue("mails");
  await queue.add(0, { id: "a" });
  world.store.clerk("dies", token).queue("mails").work(() => simulation.process("dies").kill(), { leaseMs: 500 });
  await world.until(() => !simulation.process("dies").isAlive);
  assertEquals(await queue.get("a"), { state: "running", attempts: 1, error: null });
  await assertRejects(() => clerk.queue("other").get("a"), ClerkError, "token");
  const errors: unknown[] = [];
  const worker = queue.work(() => {}, { leaseMs: 500, attempts: 1, onError: (error) => errors.push(error) });
  await world.until(async () => (await queue.counts()).failed === 1);
  for await (const { id } of queue.failed()) assert(await queue.retry(id));
  await world.until(async () => await clerk.count({ prefix: "mails/@jobs/" }) === 0);
  await worker.close();
  assertEquals([errors.length, await queue.remove("a"), await clerk.count({ prefix: "mails/" })], [1, false, 0]);
});

Deno.test("sharded queue: without a hash tag in the name or the store, the error says what to do", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    assertEquals(assertThrows(() => clerk.queue("mails"), ClerkError, "give the name a hash tag").code, "crossShard");
    await assertRejects(() => clerk.queue("{mails}").add(0), ClerkError, "created without hash tags");
  }));

Deno.test("sharded queue: in a store without hash tags, each of many concurrent adds fails, and writes nothing", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const queue = clerk.queue("{mails}");
    // The keys of some of these jobs share a shard by chance.
    const adds = numbers(100).map((at) => queue.add(at, { id: `job${at}` }));
    await Promise.all(adds.map((add) => assertRejects(() => add, ClerkError, "created without hash tags")));
    assertEquals(await clerk.count(), 0);
  }));

Deno.test("queue: closing a server without a port ends its worker, although calls are in flight", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const queue = clerk.queue("q");
  await Promise.all(numbers(30).map((at) => queue.add(at)));
  const closed = Promise.withResolvers<void>();
  const worker = queue.work(() => closed.resolve(server.close()), { leaseMs: 3_600_000, onError() {} });
  await closed.promise;
  let hasEnded = false;
  worker.close().then(() => hasEnded = true);
  await until("the worker's end", () => hasEnded, { timeoutMs: 5_000 });
  assertEquals(assertThrows(() => queue.work(fail), ClerkError).code, "closed");
});

Deno.test("queue: on inMemory(), advanceClock() makes a delayed job due", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const queue = clerk.queue("q");
  const runs: string[] = [];
  await using _worker = queue.work(({ id, attempt }) => runs.push(`${id}#${attempt}`), { onError() {} });
  await queue.add(0, { id: "later", delayMs: 3_600_000 });
  await queue.add(0, { id: "now" });
  await until(async () => await clerk.count({ prefix: "q/@jobs/" }) === 1);
  await server.advanceClock(3_600_000);
  await until(() => runs.length === 2);
  assertEquals(runs, ["now#1", "later#1"]);
});

slow.test("queue: after a restore, a living worker repeats the jobs of the backup, and each counts once", async () => {
  using _warnings = captureWarnings();
  using simulation = new Simulation({ seed: 1 });
  const timing = { tickMs: 50, heartbeatTicks: 4, electionTimeoutTicks: 10, clockDriftBound: 1.1 };
  const machines = new RecoveryHosts(simulation, 1, { timing, maxRaftState: -1 });
  await simulation.run(async () => {
    machines.start("n1");
    const clerk = new Clerk(machines.addresses, simulation.process("app").start());
    const queue = clerk.queue("q");
    const isEmpty = async () => await clerk.count({ prefix: "q/@jobs/" }) === 0;
    const drained = () => until("the jobs", isEmpty, { clock: simulation.clock, intervalMs: 200 });
    await Promise.all([queue.add(1), queue.add(2)]);
    let backup: ReturnType<RecoveryHosts["backup"]> | undefined;
    let runs = 0;
    queue.work(async ({ complete }) => {
      runs++;
      backup ??= machines.backup();
      await backup;
      await complete({ then: [step.increment("done")] });
    }, { onError() {} });
    await drained();
    machines.stop("n1");
    machines.empty("n1");
    const options = { id: "n1", peers: machines.peers, dataDir };
    await machines.command("n1", async (platform) => restoreBackup(await backup!, { ...options, platform }));
    machines.start("n1");
    await drained();
    assertEquals([runs, await clerk.get("done")], [4, "2"]);
  });
});
