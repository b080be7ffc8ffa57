/**
 * Queues on one node, beside BullMQ on one durable Valkey. Neither keeps a completed job.
 *
 * @module
 */
import { createRequire } from "node:module";
import { remote, server, sized } from "../host.ts";
import { calls, type Group, pool, type Row, single, times } from "../row.ts";

/** What the rows do with a queue. */
interface Jobs {
  add(data: string): Promise<unknown>;
  addAll(count: number, data: string): Promise<unknown>;
  counts(): Promise<unknown>;
  work(handler: () => void, concurrency: number): { close(): Promise<unknown> };
}

async function openBalsa(name: string): Promise<Jobs> {
  const queue = (await remote()).queue(name);
  return {
    add: (data) => queue.add(data),
    addAll: (count, data) => Promise.all(times(count, () => queue.add(data))),
    counts: () => queue.counts(),
    work: (handler, concurrency) => queue.work(handler, { concurrency }),
  };
}

async function openBullMq(name: string, cleanup: AsyncDisposableStack): Promise<Jobs> {
  const { directory, port } = await server("valkey");
  const { Queue, Worker } = createRequire(`${directory}/`)("bullmq");
  const connection = { host: "127.0.0.1", port };
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
  cleanup.defer(() => queue.close());
  await queue.waitUntilReady();
  return {
    add: (data) => queue.add("job", data),
    addAll: (count, data) => queue.addBulk(times(count, () => ({ name: "job", data }))),
    counts: () => queue.getJobCounts(),
    work: (handler, concurrency) => new Worker(name, () => Promise.resolve(handler()), { connection, concurrency }),
  };
}

/** The time from the start of the workers until they have done all jobs and stopped. */
function workRow(name: string, workers: number, concurrency: number, jobs: number, data: string): Row {
  return ["BullMQ", async (cleanup) => {
    const count = sized(jobs);
    const turn = (queue: Jobs) =>
      single(count, async () => {
        const { promise, resolve } = Promise.withResolvers<void>();
        let left = count;
        const all = times(workers, () => queue.work(() => void (--left === 0 && resolve()), concurrency));
        await promise;
        await Promise.all(all.map((worker) => worker.close()));
      }, () => queue.addAll(count, data));
    const peer = await openBullMq(name, cleanup);
    return [turn(await openBalsa(name)), turn(peer)];
  }];
}

export const queue: Group = {
  add: ["BullMQ", async (cleanup) => {
    const peer = await openBullMq("add", cleanup);
    const balsa = await openBalsa("add");
    return calls(() => balsa.add("x"), () => peer.add("x"));
  }],
  /** Each burst meets a new queue. */
  addBulk: ["BullMQ, addBulk", async (cleanup) => {
    await server("valkey");
    const count = sized(10_000);
    const turn = (open: typeof openBullMq) => {
      let queue: Jobs;
      return single(count, () => queue.addAll(count, "x"), async (at) => queue = await open(`bulk${at}`, cleanup));
    };
    return [turn(openBalsa), turn(openBullMq)];
  }],
  counts: ["BullMQ", async (cleanup) => {
    const peer = await openBullMq("counts", cleanup);
    const balsa = await openBalsa("counts");
    for (const queue of [balsa, peer]) await pool(10, 1, () => queue.addAll(sized(1_000), "x"));
    return calls(balsa.counts, peer.counts);
  }],
  serial: workRow("serial", 1, 1, 300, "x"),
  workers20: workRow("workers20", 20, 1, 2_000, "x"),
  jobs50kB: workRow("jobs50kB", 1, 16, 200, "x".repeat(50_000)),
};
