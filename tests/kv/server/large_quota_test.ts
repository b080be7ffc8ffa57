/** Tests quotas above 2 GiB. */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import process from "node:process";
import { maxQuotaBytes, maxStoreBytes } from "../../../kv/limits.ts";
import { quotaFor } from "../../../kv/server/quota.ts";
import { fitsAllowance } from "../../../kv/state/memory.ts";
import { rulesOf } from "../../../kv/legacy/versions.ts";
import { pretendV8Flags } from "../../support/pretended_flags.ts";
import { simulate } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

const mebibyte = 2 ** 20;
const gibibyte = 2 ** 30;

function machineOf(totalBytes: number) {
  const info = { ...Deno.systemMemoryInfo(), total: totalBytes };
  const stack = new DisposableStack();
  stack.use(stub(Deno, "systemMemoryInfo", () => info));
  stack.use(pretendV8Flags(""));
  stack.use(stub(process, "constrainedMemory", () => 0));
  return stack;
}

Deno.test("large quota: a node that cannot read its memory assumes no more than 2 GiB fit", () => {
  using _machine = machineOf(0);
  assertEquals(quotaFor() <= maxStoreBytes, true);
});

Deno.test("large quota: the allowance of locks stops growing at 2 GiB", () => {
  const cluster = { rules: rulesOf, quotaBytes: () => maxQuotaBytes };
  assertEquals([0, 1].map((added) => fitsAllowance("locks", 256 * mebibyte, added, cluster)), [true, false]);
});

Deno.test("large quota: it is reported, and survives a snapshot", () => {
  const logged: string[] = [];
  const start = (simulation) =>
    new KvCluster(simulation, {
      onEvent: ({ event, message }) => void (event.startsWith("quota") && logged.push(message)),
    });
  return simulate({ start, limitMs: 300_000 }, async (cluster) => {
    const allHave = (bytes) => () => cluster.ids.every((id) => cluster.server(id).status().quotaBytes === bytes);
    await cluster.startAll({ quotaBytes: gibibyte });
    await cluster.client().put("k", "v");
    await cluster.until("the first quota", allHave(gibibyte));
    await cluster.stopAll();
    await cluster.startAll({ quotaBytes: maxQuotaBytes, maxRaftState: 4096 });
    await cluster.until("the wanted quota", allHave(maxQuotaBytes), 60_000);
    assertEquals(logged.slice(1), [
      "The quota is now 65536 MiB instead of 1024 MiB, from --quota; 0 MiB are in use",
    ]);
    const clerk = cluster.client();
    const { lastApplied } = cluster.server("n1").status();
    await clerk.put("large", "x".repeat(10_000));
    await cluster.until("a snapshot", () => cluster.server("n1").status().snapshotIndex >= lastApplied);
    await cluster.stopAll();
    await cluster.start("n1");
    await cluster.until("the restored quota", () => cluster.server("n1").status().quotaBytes === maxQuotaBytes);
  });
});
