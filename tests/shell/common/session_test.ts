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

slow.test("a shell gets the leader's status through a follower", async () => {
  await using cluster = await InProcessCluster.start(2, { onEvent() {} });
  const target = { servers: cluster.addresses, timeoutMs: null, output: new RecordedOutput() };
  await withShell(target, ({ askThroughServers, signal }) =>
    until("both servers to answer as the leader", async () => {
      const reports = await askThroughServers(signal);
      return reports.filter((report) => report.kind === "up" && report.role === "leader").length === 2;
    }));
});
