/** Runs the worker and the commands of `docs/queues.md` as processes. */
import { assertEquals } from "@std/assert";
import { bundled } from "../support/bundles.ts";
import { configFlags } from "../support/deno_config.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { blockOf, blocksOf } from "./guide_blocks.ts";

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

Deno.test("the guide's commands list, retry and remove failed jobs", async () => {
  await using nodes = ProcessCluster.start({ count: 1 });
  await using clerk = nodes.client();
  const webhooks = clerk.queue("webhooks");
  for (const order of [7, 8]) await webhooks.add(order, { id: `order-${order}` });
  const worker = webhooks.work(() => Promise.reject(new Error("busy")), { attempts: 1, onError() {} });
  await until(async () => (await webhooks.counts()).failed === 2);
  await worker.close();

  const guide = await Deno.readTextFile(new URL("../../docs/queues.md", import.meta.url));
  const script = blocksOf(guide).find(({ language }) => language === "sh")!.text.replace(/^balsa/gm, '"$0" "$@"');
  const args = bundled(["run", "-qA", ...await configFlags("shell"), import.meta.resolve("../../shell/main.ts")]);
  const env = { BALSA_SERVERS: nodes.addresses.join() };
  await using shell = new Subprocess(["sh", "-ec", script, Deno.execPath(), ...args], { env });
  assertEquals(await shell.exit(), 0, shell.printed);
  assertEquals(
    shell.output,
    "waiting\t0\ndelayed\t0\nrunning\t0\nfailed\t2\norder-7\t1\t7\tbusy\norder-8\t1\t8\tbusy\n",
  );
  assertEquals(await webhooks.counts(), { waiting: 1, delayed: 0, running: 0, failed: 0 });
});
