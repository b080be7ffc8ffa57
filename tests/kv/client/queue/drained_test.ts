/** `drained()`, and what it and the workers do when their token is revoked. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { ClerkError, KvServer } from "../../../../kv/mod.ts";
import { TokensClient } from "../../../../mod.ts";
import { settlesWithin } from "../../../simulation/checks/healing_context.ts";
import { addToken } from "../../../simulation/operations/administration.ts";
import { never, test, testBoth } from "./world.ts";

const codeOf = async (call: Promise<unknown>): Promise<string> => (await assertRejects(() => call, ClerkError)).code;

testBoth("drained() waits for waiting, due and running jobs, but not for the others", async (world, simulation) => {
  await world.queue.drained();
  await world.queue.add(0, { id: "delayed", delayMs: 3_600_000 });
  await world.queue.add(0, { id: "due", delayMs: 10 });
  await world.fill();
  await simulation.sleep(20);
  const drained = world.queue.drained();
  assert(!await settlesWithin(simulation, drained, 1_000));
  world.work(never);
  const { fail } = await world.started(1);
  assert(!await settlesWithin(simulation, drained, 1_000));
  await fail("no");
  assert(await settlesWithin(simulation, drained, 300));
  await world.assertCounts({ delayed: 1, failed: 1 });
});

test("drained() does not miss a due job that is claimed between its reads", async (world, simulation) => {
  await world.queue.add(0, { delayMs: 1 });
  await simulation.sleep(10);
  world.intercept("app", "txn", async (call) => {
    world.work(never);
    await world.started(1);
    return call();
  });
  assert(!await settlesWithin(simulation, world.queue.drained(), 1_000));
  await world.assertCounts({ running: 1 });
});

testBoth("drained() ends at an abort, a timeout or a close, and then makes no call", async (world, simulation) => {
  await world.add("a");
  const clerk = world.clerkOn("waits");
  const queue = clerk.queue("{q}");
  const abort = new AbortController();
  const aborted = codeOf(queue.drained({ signal: abort.signal }));
  const timeout = await assertRejects(() => queue.drained({ timeoutMs: 2_000 }), ClerkError, "has a worker");
  abort.abort();
  assertEquals([timeout.code, await aborted], ["timeout", "aborted"]);
  await simulation.sleep(100);
  const sent = () => simulation.network.bytesSent("waits", "n1");
  const before = sent();
  await world.add("b");
  await simulation.sleep(600);
  assertEquals(sent(), before);

  const closed = codeOf(queue.drained());
  await simulation.sleep(100);
  await clerk.close();
  assertEquals(await closed, "closed");
});

Deno.test("queue: drained() ends when a server without a port is closed", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.queue("q").add(0);
  const code = codeOf(clerk.queue("q").drained());
  await server.close();
  assertEquals(await code, "closed");
});

test(
  "a prefix token allows every ending; once it is revoked, workers and drained() say so",
  async (world, simulation) => {
    const { cluster } = world.store;
    const { network, clock, random } = cluster.platform("operator");
    const connection = { network, clock, random, token: undefined, timeoutMs: 5_000 };
    const rights = { read: true, write: true };
    const admin = await addToken(cluster.addresses, connection, {
      name: "admin",
      prefix: null,
      admin: true,
      ...rights,
    });
    const app = { name: "app", prefix: "shop/", admin: false, ...rights };
    const token = await addToken(cluster.addresses, { ...connection, token: admin }, app);
    const clerk = world.store.clerk("shop", token);
    const queue = clerk.queue<string>("shop/queues/mails");
    const errors: Record<string, string[]> = { busy: [], idle: [] };
    const work = (name: string, of = queue) =>
      of.work((job) => {
        if (job.data === "chains") return job.complete(queue.prepare("fails"));
        if (job.data === "fails") return job.fail("no");
        return job.data === "postpones" ? job.postpone(3_600_000) : never();
      }, { onError: (error, job) => job ?? errors[name]!.push(`${(error as ClerkError).code}`) });

    const first = work("busy");
    for (const data of ["chains", "postpones"]) await queue.add(data);
    await queue.drained();
    await queue.add("hangs");
    await world.until(async () => (await queue.counts()).running === 1);
    await first.close({ graceMs: 0 });
    assertEquals([await queue.counts(), errors.busy], [{ waiting: 1, delayed: 1, running: 0, failed: 1 }, []]);

    const workers = [work("busy"), work("idle", clerk.queue("shop/queues/empty"))];
    const drained = codeOf(queue.drained());
    await simulation.sleep(1_000);
    await using tokens = new TokensClient(cluster.addresses, { ...connection, token: admin });
    await tokens.remove("app");
    assert(await settlesWithin(simulation, drained, 500));
    assertEquals(await drained, "forbidden");
    await simulation.sleep(6_000);
    for (const codes of Object.values(errors)) assertMatch(codes.join(), /forbidden/);
    assert(await settlesWithin(simulation, Promise.all(workers.map((one) => one.close({ graceMs: 0 }))), 100));
  },
);
