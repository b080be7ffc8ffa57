/** Tests that the jobs which a release has stored keep their states, and run, in every later release. */
import { assert, assertEquals } from "@std/assert";
import { Clerk, KvServer } from "../../mod.ts";
import { until } from "../support/until.ts";
import { dataOf, hourMs } from "./data/job_queues.ts";
import { address, stages } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";
import { releases } from "./releases.ts";

const withQueues = releases.slice(releases.findIndex(({ name }) => name === "0.11.0") + 1);
assert(withQueues.length > 0, "No recorded release has queues");

for (const { name: release } of withQueues) {
  for (const stage of stages) {
    Deno.test(`data of ${release}: the jobs in the ${stage} keep their states`, async () => {
      // The queues were written within minutes of the file that dates the archive.
      await using data = await StoredData.of(release, { laterMs: hourMs / 4 });
      await using _server = await KvServer.start(await data.soleNodeIn("jobs", "n1", 1));
      await using clerk = new Clerk([address(1)], { ...data.client, clock: data.node.platform.clock });
      const queue = clerk.queue(stage);
      assertEquals(await queue.counts(), { waiting: 2, delayed: 2, running: 1, failed: 1 });
      assertEquals(await Array.fromAsync(queue.failed()), [
        { id: "failed", data: dataOf("failed"), attempts: 1, error: "no route" },
      ]);
      const expected = [
        ["waiting", "waiting", 0],
        ["due", "waiting", 0],
        ["delayed", "delayed", 0],
        ["backing-off", "delayed", 1],
        ["running", "running", 1],
        ["failed", "failed", 1],
      ] as const;
      for (const [id, state, attempts] of expected) {
        const job = await queue.get(id);
        assertEquals([job?.state, job?.attempts], [state, attempts], id);
      }
      for (const id of ["waiting", "due", "delayed", "backing-off", "running", "failed"]) {
        assertEquals(await queue.add(null, { id }), null, id);
        assertEquals(await queue.remove(id), id !== "running", id);
      }
    });

    Deno.test(`data of ${release}: each job in the ${stage} runs once, and continues its count of attempts`, async () => {
      await using data = await StoredData.of(release, { laterMs: 2 * hourMs });
      await using _server = await KvServer.start(await data.soleNodeIn("jobs", "n1", 1));
      await using clerk = new Clerk([address(1)], { ...data.client, clock: data.node.platform.clock });
      const queue = clerk.queue(stage);
      assertEquals(await queue.retry("failed"), true);
      const runs: [string, number, unknown][] = [];
      await using worker = queue.work(({ id, attempt, data }) => runs.push([id, attempt, data]), {
        backoffMs: 1,
        onError() {},
      });
      await until("six jobs", () => runs.length >= 6);
      await worker.close();
      const attempts = { "backing-off": 2, delayed: 1, due: 1, failed: 1, running: 2, waiting: 1 };
      assertEquals(runs.sort(), Object.entries(attempts).map(([id, attempt]) => [id, attempt, dataOf(id)]));
      assertEquals(await clerk.count({ prefix: `${stage}/@` }), 0);
    });
  }
}
