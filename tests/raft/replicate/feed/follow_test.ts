/**
 * `app.follow(selector)` yields the selector's current result (the answer), and a new answer after each change that
 * affects it.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { MemoryPlatform } from "../../../../raft/server/platform.ts";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import { replicate } from "../../../../raft/replicate/replicate.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { AppCluster } from "../app_cluster.ts";
import { slow } from "../../../support/slow.ts";

const program = {
  state: () => ({ todos: [] as string[], visits: 0 }),
  commands: {
    add: (state: { todos: string[] }, text: string) => void state.todos.push(text),
    visit: (state: { visits: number }) => ++state.visits,
  },
};

Deno.test("follow: yields the current answer, and a new answer after each change that affects it", async () => {
  const address = "127.0.0.1:7001";
  await using app = await replicate({
    id: "n1",
    listen: address,
    peers: { n1: address },
    dataDir: "data",
    platform: new MemoryPlatform(),
    ...program,
  });
  await app.call.add("tea");
  const todos = app.follow((state) => state.todos);
  assertEquals(await todos.next(), { done: false, value: ["tea"] });
  const next = todos.next();
  await app.call.visit();
  await app.call.add("rice");
  assertEquals(await next, { done: false, value: ["tea", "rice"] });
  // Changes between two calls of `next` yield a single answer.
  for (const text of ["salt", "oil"]) await app.call.add(text);
  assertEquals((await todos.next()).value, ["tea", "rice", "salt", "oil"]);

  // A stream whose reader has gone away calls `return` while `next` is pending.
  const last = todos.next();
  await todos.return();
  assertEquals(await last, { done: true, value: undefined });

  const aborted = new AbortController();
  const followed: number[] = [];
  for await (const visits of app.follow(({ visits }) => visits, { signal: aborted.signal })) {
    followed.push(visits);
    if (visits === 3) aborted.abort();
    else await app.call.visit();
  }
  assertEquals(followed, [1, 2, 3]);
  await assertRejects(() => app.follow(() => JSON.parse("{")).next(), SyntaxError);
});

Deno.test("follow: rejects on a partitioned node, and finishes when the node is closed", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const nodes = await new AppCluster(simulation, { ...program, timeoutMs: 3000 }).startAll();
    const follows = nodes.map((node) => node.follow((state) => state.visits));
    for (const follow of follows) assertEquals((await follow.next()).value, 0);
    const waits = follows.map((follow) => follow.next());
    simulation.network.partition([["n1"], ["n2", "n3"]]);
    const error = await assertRejects(() => waits[0] ?? Promise.resolve(), CallError);
    assertStringIncludes(error.message, "n1 is cut off; no majority: n");
    await nodes[1]?.call.visit();
    for (const wait of waits.slice(1)) assertEquals((await wait)?.value, 1);
    const last = follows[2]?.next();
    simulation.network.heal();
    for (const node of nodes) await node[Symbol.asyncDispose]();
    assertEquals(await last, { done: true, value: undefined });
  });
});

slow.test("follow: with onStale, reports each outage once and resumes, on a node and in a client", async () => {
  using simulation = new Simulation({ seed: 2 });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, { ...program, timeoutMs: 1000 });
    const node = await cluster.start("n1");
    await using client = cluster.client("client", { timeoutMs: 1000 });
    const logs = [node, client].map(() => [] as (number | string)[]);
    const loops = [node, client].map(async (app, at) => {
      const onStale = (): void => void logs[at]?.push("stale");
      for await (const visits of app.follow(({ visits }) => visits, { onStale })) logs[at]?.push(visits);
    });
    const expect = async (...log: (number | string)[]): Promise<void> => {
      await simulation.sleep(15_000);
      assertEquals(logs, [log, log]);
    };
    await expect("stale");
    await Promise.all([cluster.start("n2"), cluster.start("n3")]);
    await expect("stale", 0);
    simulation.network.partition([["n1"], ["n2", "n3"], ["client"]]);
    await expect("stale", 0, "stale");
    simulation.network.heal();
    await expect("stale", 0, "stale", 0);
    await node.call.visit();
    await expect("stale", 0, "stale", 0, 1);
    await assertRejects(() => node.follow(() => JSON.parse("{"), { onStale() {} }).next(), SyntaxError);

    simulation.network.partition([["n1"], ["n2", "n3"], ["client"]]);
    await expect("stale", 0, "stale", 0, 1, "stale");
    await Promise.all([node[Symbol.asyncDispose](), client[Symbol.asyncDispose](), ...loops]);
  });
});
