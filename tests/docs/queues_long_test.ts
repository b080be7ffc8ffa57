/** Runs the worker and the commands of `docs/queues.md` as processes. */
import { assertEquals } from "@std/assert";
import { bundled } from "../support/bundles.ts";
import { configFlags } from "../support/deno_config.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { blockOf, blocksOf } from "./guide_blocks.ts";

Deno.test("webhooks.ts retries, postpones and fails jobs; after SIGTERM it finishes one and hands back one", async () => {
  await using nodes = ProcessCluster.start({ count: 1 });
  await using clerk = nodes.client();
  const received: string[] = [];
  const mayAnswer = Promise.withResolvers<void>();
  const testEnded = Promise.withResolvers<void>();
  await using receiver = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const id = request.headers.get("Idempotency-Key");
    const delivery = `${id} ${await request.text()}`;
    const isRepeat = received.includes(delivery);
    received.push(delivery);
    if (id === "throttled") return new Response("later", { status: 429, headers: { "Retry-After": "3600" } });
    if (id === "invalid") return new Response("no", { status: 422 });
    if (id === "busy" && !isRepeat) return new Response("busy", { status: 503 });
    await (id === "slow" ? testEnded : mayAnswer).promise;
    return new Response("thanks");
  });
  using _answer = { [Symbol.dispose]: () => [mayAnswer, testEnded].forEach(({ resolve }) => resolve()) };
  const webhooks = clerk.queue("queues/webhooks");
  const url = `http://127.0.0.1:${receiver.addr.port}`;
  for (const id of ["busy", "invalid", "slow", "throttled"]) await webhooks.add({ url, body: "paid" }, { id });

  const path = `${nodes.directory}/webhooks.ts`;
  const program = blockOf("queues", "webhooks.ts")
    .replace("@balsa/balsa", import.meta.resolve("../../mod.ts"))
    .replace("127.0.0.1:7001", nodes.addresses[0]!);
  await Deno.writeTextFile(path, program);
  await using worker = new Subprocess([Deno.execPath(), "run", "-A", path], { env: { no_proxy: "127.0.0.1" } });
  await worker.prints("answered 503");
  await worker.until("the second attempt", () => received.length === 5);

  worker.signal("SIGTERM");
  const workers = { prefix: "queues/webhooks/@workers/" };
  await worker.until("the close to begin", async () => await clerk.count(workers) === 0);
  mayAnswer.resolve();
  assertEquals(await worker.exit(), 0, worker.printed);
  assertEquals(received.sort(), ["busy paid", "busy paid", "invalid paid", "slow paid", "throttled paid"]);
  assertEquals(await webhooks.counts(), { waiting: 1, delayed: 1, running: 0, failed: 1 });
  const queued = await Array.fromAsync(clerk.scan({ prefix: "queues/webhooks/@queued/" }), ({ value }) => value);
  assertEquals(queued, ["000000,0", "000000,0"]);
});

Deno.test("the guide's commands list, retry and remove failed jobs", async () => {
  await using nodes = ProcessCluster.start({ count: 1 });
  await using clerk = nodes.client();
  const webhooks = clerk.queue("queues/webhooks");
  for (const order of [7, 8, 9]) await webhooks.add(order, { id: `order-${order}` });
  const worker = webhooks.work(() => Promise.reject(new Error("busy")), { attempts: 1, onError() {} });
  await until(async () => (await webhooks.counts()).failed === 3);
  await worker.close();

  const guide = await Deno.readTextFile(new URL("../../docs/queues.md", import.meta.url));
  const script = blocksOf(guide).find(({ language }) => language === "sh")!.text.replace(/^balsa/gm, '"$0" "$@"');
  const args = bundled(["run", "-qA", ...await configFlags("shell"), import.meta.resolve("../../shell/main.ts")]);
  const env = { BALSA_SERVERS: nodes.addresses.join() };
  await using shell = new Subprocess(["sh", "-ec", script, Deno.execPath(), ...args], { env });
  assertEquals(await shell.exit(), 0, shell.printed);
  assertEquals(
    shell.output,
    "waiting\t0\ndelayed\t0\nrunning\t0\nfailed\t3\norder-7\t1\t7\tbusy\norder-8\t1\t8\tbusy\norder-9\t1\t9\tbusy\n1\n",
  );
  assertEquals(await webhooks.counts(), { waiting: 2, delayed: 0, running: 0, failed: 0 });
});
