/** Tests that what cluster version 8 added to `replicate()` opens intact in this release and in every later one. */
import { assertEquals } from "@std/assert";
import * as balsa from "../../mod.ts";
import * as raft from "../../raft/mod.ts";
import { until } from "../support/until.ts";
import { failedJobsProgram, writeFailedJobs } from "./data/failed_jobs_program.ts";
import { releases } from "./releases.ts";
import { soleNode, stages } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";

async function assertResumes(node: raft.NodeOptions): Promise<void> {
  await using app = await balsa.replicate({ ...node, ...failedJobsProgram(1, true) });
  const failed = await Array.fromAsync(app.jobs.list({ state: "failed" }));
  assertEquals(
    failed.map(({ name, key, argument, attempts, error }) => [name, key, argument, attempts, error]),
    stages.map((stage) => ["fire", stage, stage, 1, "the timer fails"]),
  );
  for (const { id } of await Array.fromAsync(app.jobs.list())) await app.jobs.retry(id);
  await until("all jobs", async () => (await Array.fromAsync(app.jobs.list())).length === 0);
  assertEquals(await app.read(({ fired, batches }) => [fired, batches]), [[...stages], 3]);
  assertEquals(app.status().figures.stateVersion, 1);
}

Deno.test("failed jobs and an unfinished migration survive a restart", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-release-" });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  await writeFailedJobs({ balsa, raft }, directory);
  await assertResumes({ ...soleNode("r1", 31), dataDir: `${directory}/failed_jobs/r1`, onEvent() {} });
});

for (const { name: release } of releases.filter(({ clusterVersion }) => clusterVersion >= 8)) {
  Deno.test(`data of ${release}: failed jobs and an unfinished migration can be resumed`, async () => {
    await using data = await StoredData.of(release);
    await assertResumes(await data.soleNodeIn("failed_jobs", "r1", 31));
  });
}
