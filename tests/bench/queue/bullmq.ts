/**
 * `node bullmq.ts DIRECTORY PORT`: BullMQ as it is installed in DIRECTORY, on the Valkey at PORT. Like Balsa, it keeps no
 * completed job.
 *
 * @module
 */
import { createRequire } from "node:module";
import process from "node:process";
import { jobData, serve } from "./workloads.ts";

const [directory, port] = process.argv.slice(2);
const load = createRequire(`${directory}/`);
const { Queue, Worker } = load("bullmq");
const { Redis } = load("ioredis");
const connection = { host: "127.0.0.1", port: Number(port) };
const queue = new Queue("jobs", { connection, defaultJobOptions: { removeOnComplete: true } });
const valkey = new Redis(connection);

await serve({
  add: () => queue.add("job", jobData),
  put: () => valkey.set("key", jobData.text),
  work(handler, concurrency) {
    const worker = new Worker("jobs", () => Promise.resolve(handler()), { connection, concurrency });
    return () => worker.close();
  },
});
