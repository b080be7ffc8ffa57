import { assertEquals } from "@std/assert";
import type { Clerk } from "../../../mod.ts";
import { askServer, withShell } from "../../../shell/common/session.ts";
import { InProcessCluster } from "../../support/in_process_cluster.ts";
import { slow } from "../../support/slow.ts";
import { until } from "../../support/until.ts";
import { RecordedOutput } from "../fakes.ts";

Deno.test("askServer: the timeout is for each round trip, so a distant server is not reported as down", async () => {
  const cancel = new AbortController().signal;
  let given: Parameters<Clerk["status"]>[1];
  const status = (_address: string, options: typeof given): Promise<object> => {
    given = options;
    return Promise.resolve({});
  };
  const { kind } = await askServer({ status } as Clerk, "127.0.0.1:7001", cancel, 800);
  assertEquals([kind, given?.timeoutMs, given?.signal === cancel], ["up", 800, true]);
});

slow.test("a shell gets the leader's status through a follower, but not that of another cluster", async () => {
  await using cluster = await InProcessCluster.start(2, { onEvent() {} });
  await until("a leader", () => cluster.leader() !== undefined);
  const leader = cluster.leader()!;
  const servers = cluster.addresses.filter((address) => address !== leader.address);
  await withShell({ servers, timeoutMs: null, output: new RecordedOutput() }, async ({ askLeader, signal }) => {
    await until("the leader answers", async () => {
      const report = await askLeader(leader.status().clusterId, "127.0.0.1:1", signal);
      return report?.kind === "up" && report.role === "leader";
    });
    assertEquals(await askLeader("another cluster", leader.address, signal), null);
  });
});
