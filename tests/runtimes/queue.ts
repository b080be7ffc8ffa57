/**
 * Runs a job queue on a node without a port, across a restart. Prints "done", and must then exit by itself.
 *
 * @module
 */
import { deepStrictEqual } from "node:assert";
import { mkdtempSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { KvServer, step } from "../../mod.ts";

const options = { dataDir: mkdtempSync("queue-"), listen: "none", onEvent() {} };
const mails = 200;
{
  await using server = await KvServer.start(options);
  await using clerk = server.clerk();
  const queue = clerk.queue<string>("jobs");
  await Promise.all(Array.from({ length: mails }, (_, at) => queue.add("mail", { delayMs: at % 2 })));
  await queue.add("hang", { id: "hang" });
}
{
  await using server = await KvServer.start(options);
  await using clerk = server.clerk();
  const queue = clerk.queue<string>("jobs");
  // With more than ten slots, a warning about too many listeners on a signal would show in the output.
  const worker = queue.work(async ({ data, attempt, signal, complete }) => {
    if (attempt === 1) throw new Error("busy");
    if (data === "hang") await setTimeout(60_000, null, { signal });
    await complete({ then: [step.increment("sent")] });
  }, { concurrency: 32, attempts: 2, backoffMs: 1, jobTimeoutMs: 1_000, onError() {} });
  while (Number(await clerk.get("sent")) + (await queue.counts()).failed <= mails) await setTimeout(10);
  await worker.close();
  const error = "The job did not end within its jobTimeoutMs of 1000";
  deepStrictEqual(await Array.fromAsync(queue.failed()), [{ id: "hang", data: "hang", attempts: 2, error }]);
  deepStrictEqual([await queue.remove("hang"), await clerk.get("sent"), await clerk.count()], [true, `${mails}`, 1]);
}
console.log("done");
