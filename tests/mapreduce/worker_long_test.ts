/**
 * Tests workers and coordinators in one process, with unreachable clusters, damaged files, hanging code and invalid
 * requests.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { maxSpecCharacters } from "../../mapreduce/limits.ts";
import { CoordinatorClient, CoordinatorUnreachableError, JobError, runWorker } from "../../mapreduce/mod.ts";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";
import { valueShape } from "../../raft/common/encoding/shape.ts";
import type { Clock } from "../../raft/mod.ts";
import { realClock } from "../../raft/common/ports/clock.ts";
import { realPlatform } from "../../raft/server/open.ts";
import { CallError } from "../../raft/rsm/service/client/contracts/call_error.ts";
import { ServiceClient } from "../../raft/rsm/service/client/client.ts";
import { freePorts } from "../support/free_ports.ts";
import { countingJob, counts, MapReduceCluster } from "./in_process_cluster.ts";

Deno.test("worker: a single worker completes a whole job", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(countingJob);
  await cluster.work("w1");
  assertEquals(await cluster.directory.outputLines(), counts);
});

Deno.test("worker: a missing or damaged map output is regenerated", async () => {
  for (const harm of ["gone", "damaged"]) {
    await using cluster = await MapReduceCluster.open();
    await cluster.submit(countingJob);
    let isHarmed = false;
    await cluster.work("w1", (text) => {
      if (isHarmed || !text.startsWith("map task 1") || !text.endsWith("complete")) return;
      isHarmed = true;
      const path = `${cluster.directory.path}/work/map-1.1/reduce-0`;
      if (harm === "gone") Deno.removeSync(path);
      else Deno.truncateSync(path, 5);
    });
    assert(isHarmed);
    assertEquals(await cluster.directory.outputLines(), counts);
    const { jobs: [status] } = await cluster.client.status("j1");
    assertEquals([status?.phase, status?.repeated, status?.failed], ["done", 2, 0]);
  }
});

Deno.test("worker: a hanging task is reassigned and its worker continues, but a slow task that makes progress is not reassigned", async () => {
  await using cluster = await MapReduceCluster.open();
  // The first `map` call for a.txt never returns. The other calls take 5 s, more than twice the task's lease, but they
  // keep making progress.
  await cluster.submit(
    `
    export async function* map(name) {
      if (name === "a.txt") {
        try { Deno.mkdirSync("${cluster.directory.path}/mark"); await new Promise(() => {}); } catch { /* It is there. */ }
      }
      for (let step = 0; step < 25; step++) {
        await new Promise((resolve) => setTimeout(resolve, 200));
        yield { key: name, value: "1" };
      }
    }
    export const reduce = (_key, values) => String([...values].length);
  `,
    { leaseMs: 2000 },
  );
  const events: string[] = [];
  await Promise.all(["w1", "w2"].map((worker) => cluster.work(worker, (text) => events.push(text))));
  assertEquals(await cluster.directory.outputLines(), ["a.txt\t25", "b.txt\t25"]);
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals([status?.phase, status?.lost, status?.repeated], ["done", 1, 1]);
  assertEquals(events.filter((text) => /unwanted|stuck/.test(text)).length, 1);
});

Deno.test("worker: Deno.exit or an unhandled rejection in the job fails the attempt, not the worker", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(
    `
    const first = (name) => { try { Deno.mkdirSync("${cluster.directory.path}/" + name); return true; } catch { return false; } };
    export async function map(name) {
      if (name === "a.txt" && first("exit")) Deno.exit(1);
      if (name === "b.txt" && first("rejection")) { Promise.reject(new Error("loose")); await new Promise(() => {}); }
      return [{ key: name, value: "1" }];
    }
    export const reduce = (_key, values) => String([...values].length);
  `,
    { leaseMs: 1000 },
  );
  const events: string[] = [];
  await cluster.work("w1", (text) => events.push(text));
  assertEquals(await cluster.directory.outputLines(), ["a.txt\t1", "b.txt\t1"]);
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals([status?.phase, status?.lost, status?.failed, status?.repeated], ["done", 1, 1, 2]);
  assert(events.some((text) => text.includes("the job's code has called Deno.exit(1)")), events.join("\n"));
  assert(events.some((text) => text.includes("Error: loose")), events.join("\n"));
});

Deno.test("worker: if a job's code changes after submission, the job fails instead of mixing old and new code", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(countingJob);
  await Deno.writeTextFile(`${cluster.directory.path}/job.ts`, countingJob.replace("length", "length + 1"));
  await cluster.work("w1");
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals(status?.phase, "failed");
  assertStringIncludes(status?.message ?? "", "it has changed since it was submitted; run it again");
});

Deno.test("worker: a worker that cannot reach the cluster stops with a message that lists the addresses", async () => {
  const servers = freePorts(2).map((port) => `127.0.0.1:${port}`);
  const fastClock: Clock = {
    ...realClock,
    monotonicMs: () => 20 * performance.now(),
    after: (delayMs, callback) => realClock.after(delayMs / 20, callback),
  };
  const events: string[] = [];
  const run = () => runWorker({ servers, worker: "w1", clock: fastClock, onEvent: (text) => events.push(text) });
  const { message } = await assertRejects(run, CoordinatorUnreachableError);
  for (const address of servers) assertStringIncludes(message, address);
  assertEquals(events.length, 1, "the worker reports once that no coordinator has answered yet");
  assertStringIncludes(
    events[0] ?? "",
    "connection refused: nothing listens there); retrying for 30 s in total",
  );
});

Deno.test("worker: an input file that cannot be read fails the job with a message that names the file", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(countingJob, { inputs: [["a.txt", "nothing.txt"]] });
  await cluster.work("w1");
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals(status?.phase, "failed");
  assertStringIncludes(status?.message ?? "", "in nothing.txt: Cannot read the input file: No such file");
  await assertRejects(() => Deno.stat(`${cluster.directory.path}/out`), Deno.errors.NotFound);
});

Deno.test("coordinator: invalid requests are refused, and a later job still completes", async () => {
  await using cluster = await MapReduceCluster.open();
  const anything = valueShape<CborValue>((item) => item, (value) => value);
  const protocol = { command: anything, result: anything, query: anything, answer: anything };
  await using client = new ServiceClient([cluster.server.address], protocol, realPlatform);
  const id = { job: "j", task: "map", index: 0, attempt: 1, worker: "w" };
  const requests = [
    7,
    "claim",
    [],
    {},
    { kind: "erase" },
    { kind: "claim" },
    { kind: "claim", worker: 1, job: null },
    { kind: "claim", worker: "x".repeat(65), job: null },
    { kind: "submit" },
    { kind: "submit", spec: { maps: 1 } },
    { kind: "complete", id: { ...id, attempt: 0 }, counters: [] },
    { kind: "complete", id: { ...id, task: "other" }, counters: [] },
    { kind: "complete", id: { ...id, index: -1 }, counters: [] },
    { kind: "fail", id, message: "x".repeat(5000) },
  ];
  for (const request of requests) {
    const error = await assertRejects(() => client.execute(request), CallError);
    assertEquals([error.outcome, error.reason], ["notDone", "invalid"], JSON.stringify(request));
  }
  await assertRejects(() => client.read("all"), CallError, "a query must be a map");
  const tooMany = Array.from({ length: 5000 }, (_, index) => [String(index)]);
  await assertRejects(() => cluster.submit(countingJob, { inputs: tooMany }), JobError, "an integer from 1 to 4096");
  await cluster.submit(countingJob);
  await cluster.work("w1");
  assertEquals(await cluster.directory.outputLines(), counts);
});

Deno.test("coordinator: a job's description may have the maximum length, even in multi-byte characters", async () => {
  await using cluster = await MapReduceCluster.open();
  const text = "\u6587".repeat(maxSpecCharacters - 1000);
  await cluster.submit(countingJob, { parameters: [["text", text]] });
  const result = await cluster.client.command({ kind: "claim", worker: "w1", job: null });
  assertEquals(result.kind === "task" && result.grant.settings.parameters[0]?.[1] === text, true);
});

Deno.test("worker: a worker without a task asks again soon, and then less often", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.client.status();
  const stop = new AbortController();
  const pausesMs: number[] = [];
  const command = CoordinatorClient.prototype.command;
  // The first timer after the answer to a claim is the worker's pause.
  let isAnswered = false;
  using _ = stub(CoordinatorClient.prototype, "command", async function (this: CoordinatorClient, claim) {
    const result = await command.call(this, claim);
    isAnswered = true;
    return result;
  });
  const clock: Clock = {
    ...realClock,
    after(delayMs, callback) {
      if (isAnswered && pausesMs.push(delayMs) === 7) queueMicrotask(() => stop.abort());
      isAnswered = false;
      return realClock.after(delayMs, callback);
    },
  };
  await assertRejects(() => runWorker({ servers: [cluster.server.address], worker: "w1", clock, signal: stop.signal }));
  assertEquals(pausesMs, [5, 10, 20, 40, 80, 100, 100]);
});
