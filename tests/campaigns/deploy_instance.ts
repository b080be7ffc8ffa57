/**
 * `deploy_instance.ts SETTINGS`: an instance of `deploy_campaign.ts`, with an embedded node and a worker. Its jobs run
 * until the key "finish" exists. It logs what it does, and closes at SIGTERM.
 *
 * @module
 */
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { KvServer, step } from "../../mod.ts";

const { concurrency, ...node } = JSON.parse(Deno.args[0]!);
const stopped = new Promise((stop) => process.once("SIGTERM", stop));
await using server = await KvServer.start({ ...node, onEvent() {} });
await using clerk = server.clerk({ timeoutMs: Infinity });

const worker = clerk.queue("queues/exports").work(async ({ id, attempt, signal, complete }) => {
  console.error(`started ${id} at attempt ${attempt}`);
  signal.addEventListener("abort", () => console.error(`aborted ${id}: ${signal.reason.code}`));
  while (await clerk.get("finish", { signal }) === "") await setTimeout(100, null, { signal });
  await complete({ then: [step.increment(`done/${id}`)] });
}, { concurrency, attempts: 1, onError: (error) => console.error(`error: ${error}`) });

await stopped;
await worker.close({ graceMs: 200 });
