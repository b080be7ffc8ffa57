import { assertEquals } from "@std/assert";
import { HeldRequests } from "../../../../kv/shards/server/held_requests.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

Deno.test("held requests: requests keep their order, and wait at most once in a term", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    let term: number | null = 1;
    const queue = new HeldRequests(simulation.process("n1").start().clock, () => term);
    const ran: string[] = [];
    const request = (name: string) => queue.run(() => ran.push(name), () => {});

    request("a");
    queue.run(() => JSON.parse("{"), () => ran.push("failed"));
    queue.wake();
    await simulation.sleep(100);
    assertEquals(ran, []);
    term = null;
    queue.wake();
    request("b");
    await simulation.sleep(1);
    assertEquals(ran.splice(0), ["a", "failed", "b"]);

    term = 2;
    request("c");
    await simulation.sleep(499);
    assertEquals(ran, []);
    await simulation.sleep(2);
    request("d");
    assertEquals(ran, ["c", "d"]);
  });
});

Deno.test("held requests: requests wait until the server is ready, and only once", async () => {
  let isReady = true;
  const queue = new HeldRequests(new ManualClock(), () => isReady ? null : 1);
  const ran: string[] = [];
  const request = (name: string) => queue.run(() => ran.push(name), () => {});
  const wake = () => Promise.resolve(queue.wake());

  request("ready");
  assertEquals(ran.splice(0), ["ready"]);

  isReady = false;
  request("a");
  request("b");
  await wake();
  assertEquals(ran, []);
  isReady = true;
  await wake();
  assertEquals(ran.splice(0), ["a", "b"]);

  isReady = false;
  request("later");
  assertEquals(ran, ["later"]);
});
