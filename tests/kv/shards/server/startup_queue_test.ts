import { assertEquals } from "@std/assert";
import { StartupQueue } from "../../../../kv/shards/server/startup_queue.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

Deno.test("startup queue: requests wait until the server is ready, and only once", async () => {
  let isReady = true;
  const queue = new StartupQueue(new ManualClock(), () => isReady);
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
