/** Runs the worker of `docs/queues.md` as a process. */
import { assertEquals } from "@std/assert";
import { ProcessCluster } from "../support/process_cluster.ts";
import { Subprocess } from "../support/subprocess.ts";
import { blockOf } from "./guide_blocks.ts";

Deno.test("webhooks.ts retries a refused delivery, and finishes the running one after SIGTERM", async () => {
  await using nodes = ProcessCluster.start({ count: 1 });
  await using clerk = nodes.client();
  const received: string[] = [];
  const mayAnswer = Promise.withResolvers<void>();
  await using receiver = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    received.push(`${request.headers.get("Idempotency-Key")} ${await request.text()}`);
    if (received.length === 1) return new Response("busy", { status: 503 });
    await mayAnswer.promise;
    return new Response("thanks");
  });
  using _answer = { [Symbol.dispose]: mayAnswer.resolve };
  await clerk.queue("webhooks").add({ url: `http://127.0.0.1:${receiver.addr.port}`, body: "paid" }, { id: "7" });

  const path = `${nodes.directory}/webhooks.ts`;
  const program = blockOf("queues", "webhooks.ts")
    .replace("@balsa/balsa", import.meta.resolve("../../mod.ts"))
    .replace("127.0.0.1:7001", nodes.addresses[0]!);
  await Deno.writeTextFile(path, program);
  await using worker = new Subprocess([Deno.execPath(), "run", "-A", path], { env: { no_proxy: "127.0.0.1" } });
  await worker.prints("answered 503");
  await worker.until("the second attempt", () => received.length === 2);

  worker.signal("SIGTERM");
  await worker.until("the close to begin", async () => await clerk.count({ prefix: "webhooks/@workers/" }) === 0);
  mayAnswer.resolve();
  assertEquals(await worker.exit(), 0, worker.printed);
  assertEquals(received, ["7 paid", "7 paid"]);
  assertEquals(await clerk.count(), 0);
});
