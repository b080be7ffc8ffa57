/**
 * Tests the publish task, which moves the files of the reduce tasks into the output directory. A job is done only when
 * its whole output is durable under its final name.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Progress, TaskContext } from "../../mapreduce/context.ts";
import type { TaskGrant } from "../../mapreduce/protocol/protocol.ts";
import { runPublishTask } from "../../mapreduce/tasks/publish_task.ts";
import { runReduceTask } from "../../mapreduce/tasks/reduce_task.ts";
import { testNeeding } from "../support/requirements.ts";
import { JobDirectory } from "./job_runs.ts";
import { countingJob, MapReduceCluster } from "./in_process_cluster.ts";
import { slow } from "../support/slow.ts";

slow.test("publish: a missing output file fails the job, and nothing is published", async () => {
  await using cluster = await MapReduceCluster.open();
  const { path } = cluster.directory;
  await cluster.submit(countingJob);
  await cluster.work("w1", (text) => {
    // Simulate a power failure that undoes a rename that was not durable.
    const output = `${path}/work/reduce-1.1/mr-out-1`;
    if (text.startsWith("reduce task 1") && text.endsWith("complete")) Deno.renameSync(output, `${output}.part`);
  });
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals(status?.phase, "failed");
  assertStringIncludes(status?.message ?? "", "mr-out-1 is missing");
  await assertRejects(() => Deno.stat(`${path}/out`), Deno.errors.NotFound);
});

/**
 * Returns a grant, which is what the coordinator sends to assign a task to a worker. The job has one reduce task and
 * keeps its files in `path`.
 */
function grantOf(path: string, task: "reduce" | "publish"): TaskGrant {
  return {
    id: { job: "j1", task, index: 0, attempt: 1, worker: "w1" },
    settings: {
      job: "j1",
      module: "",
      moduleHash: "",
      inputDirectory: path,
      reduces: 1,
      workDirectory: `${path}/work`,
      outputDirectory: `${path}/out`,
      parameters: [],
      leaseMs: 1_000,
    },
    sources: task === "reduce" ? [] : [1],
  };
}

function reduce(path: string): Promise<void> {
  const progress = new Progress();
  const job = { map: () => [], mapLine: null, reduce: () => "", combine: null, partition: null };
  return runReduceTask(grantOf(path, "reduce"), {
    job,
    progress,
    context: new TaskContext({}, progress),
    bufferBytes: 1,
  });
}

/** Returns the renames and directory syncs that `act` performs, in order. Paths are relative to `root`. */
async function fileOperations(root: string, act: () => Promise<void>): Promise<string[]> {
  const { openSync, rename } = Deno;
  const operations: string[] = [];
  const relative = (path: string | URL): string => `.${String(path).slice(root.length)}`;
  using _rename = stub(Deno, "rename", async (from, to) => {
    await rename(from, to);
    operations.push(`rename to ${relative(to)}`);
  });
  using _openSync = stub(Deno, "openSync", (path, options) => {
    const file = openSync(path, options);
    const sync = file.syncSync.bind(file);
    file.syncSync = () => {
      sync();
      operations.push(`sync ${relative(path)}`);
    };
    return file;
  });
  await act();
  return operations;
}

// Windows cannot sync a directory.
testNeeding("a POSIX system")(
  "publish: each rename is durable before its task completes, even when the task is repeated",
  async () => {
    await using directory = await JobDirectory.create();
    const { path } = directory;
    assertEquals(await fileOperations(path, () => reduce(path)), [
      "rename to ./work/reduce-0.1/mr-out-0",
      "sync ./work/reduce-0.1",
      "sync ./work",
    ]);
    const publish = (): Promise<string[]> => fileOperations(path, () => runPublishTask(grantOf(path, "publish")));
    assertEquals(await publish(), [
      "rename to ./work/result/mr-out-0",
      "sync ./work/result",
      "rename to ./out",
      "sync .",
    ]);
    assertEquals(await publish(), ["sync ."], "the first attempt may have ended before its last sync");
  },
);

Deno.test("publish: several workers may publish at the same time", async () => {
  await using directory = await JobDirectory.create();
  await reduce(directory.path);
  await Promise.all([1, 2, 3, 4].map(() => runPublishTask(grantOf(directory.path, "publish"))));
  assertEquals([...Deno.readDirSync(`${directory.path}/out`)].map(({ name }) => name), ["mr-out-0"]);
});
