/**
 * The job queues in the archives. What {@link writeJobQueues} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { once } from "node:events";
import type { Queue, QueueCounts } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, stageOptions, stages } from "./stages.ts";

/** The delay of a job, and the pause after an attempt. */
export const hourMs = 3_600_000;

/** Returns the data of the job with this id. */
export const dataOf = (id: string): unknown => ({ id, text: "é 漢字 😀", list: [1, null] });

/** Writes a store with one queue for each stage, named after it. The id of each job names its state. */
export async function writeJobQueues({ balsa }: Checkout, out: string): Promise<void> {
  for (const stage of stages) {
    // The server closes first, so that the last worker keeps its claim and its lock, as after a crash.
    await using clerk = new balsa.Clerk([address(1)], { timeoutMs: 5_000 });
    const options = { ...soleNode("n1", 1), ...stageOptions(stage, balsa.realPlatform), dataDir: `${out}/jobs/n1` };
    await using server = await balsa.KvServer.start(options);
    const queue = clerk.queue(stage);
    await addAndFail(queue, "failed", 1, "failed");
    await addAndFail(queue, "backing-off", 2, "delayed");
    await add(queue, "running");
    queue.work(({ signal }) => once(signal, "abort"), { leaseMs: 3_000, onError() {} });
    await untilOne(queue, "running");
    await add(queue, "due", 1);
    await untilOne(queue, "waiting");
    await add(queue, "waiting");
    await add(queue, "delayed", hourMs);
    if (stage === "snapshot") await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(500)));
  }
}

async function add(queue: Queue, id: string, delayMs = 0): Promise<void> {
  await queue.add(dataOf(id), { id, delayMs });
}

/** Adds a job whose first attempt fails, which leaves it in `state`. */
async function addAndFail(queue: Queue, id: string, attempts: number, state: keyof QueueCounts): Promise<void> {
  await add(queue, id);
  const fail = (): Promise<never> => Promise.reject(new Error("no route"));
  await using _worker = queue.work(fail, { attempts, backoffMs: hourMs, onError() {} });
  await untilOne(queue, state);
}

async function untilOne(queue: Queue, state: keyof QueueCounts): Promise<void> {
  await until(`a ${state} job`, async () => (await queue.counts())[state] === 1);
}
