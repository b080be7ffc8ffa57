import { assertEquals } from "@std/assert";
import { OpeningQueue } from "../../../../kv/shards/server/opening_queue.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";

Deno.test("opening queue: requests keep their order, and wait at most once in a term", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    let term: number | null = 1;
    const queue = new OpeningQueue(simulation.process("n1").start().clock, () => term);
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
