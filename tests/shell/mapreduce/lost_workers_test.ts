/** What the coordinators learn when a worker's process exits. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { reportLoss } from "../../../shell/mapreduce/lost_workers.ts";
import { countingJob, MapReduceCluster } from "../../mapreduce/in_process_cluster.ts";
import { slow } from "../../support/slow.ts";

slow.test("lost workers: the task of a killed worker is released before its lease expires", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(countingJob);
  for (const worker of ["w1", "w2"]) await cluster.client.command({ kind: "claim", worker, job: null });
  const settings = { servers: [cluster.server.address], clusterName: "balsa" };
  await reportLoss(settings, { worker: "w1", code: 137, heapMebibytes: 256 });
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals(status?.running.map(({ worker }) => worker), ["w2"]);
  assertStringIncludes(status?.problem ?? "", "by w1: its worker's process exited with code 137");
});
