/**
 * `queue_worker.ts ADDRESS…`: a worker of `queue_campaign.ts`. It closes when its standard input ends.
 *
 * @module
 */
import { setTimeout } from "node:timers/promises";
import { Clerk, step } from "../../mod.ts";

/** The data of a job: how its first attempt ends. */
export type FirstAttempt = "complete" | "throw" | "kill";

await using clerk = new Clerk(Deno.args);
await using _worker = clerk.queue<FirstAttempt>("jobs").work(async ({ id, data, attempt, complete }) => {
  await setTimeout(Number(id) % 10);
  // A kill from here always finds the worker busy. Its other jobs are anywhere between claim and completion.
  if (data === "kill" && await clerk.increment(`starts/${id}`, 1, { timeoutMs: Infinity }) === 1) {
    Deno.kill(Deno.pid, "SIGKILL");
  }
  if (attempt === 1 && data === "throw") throw new Error("planned");
  const wasInterrupted = attempt > (data === "throw" ? 2 : 1);
  const writes = [step.increment(`done/${id}`), step.increment("completed")];
  await complete({ then: wasInterrupted ? [...writes, step.increment("interrupted")] : writes });
}, { concurrency: 16, attempts: 1_000, backoffMs: 10, leaseMs: 2_000, onError() {} });
await new Response(Deno.stdin.readable).text();
