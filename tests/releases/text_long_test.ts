/** 0.14.0 decoded every text that was put. Text that stays encoded must give the same bytes and hashes. */
import { assertEquals } from "@std/assert";
import { KvMachine } from "../../kv/machine/machine.ts";
import * as current from "../../mod.ts";
import { InProcessCluster } from "../support/in_process_cluster.ts";
import { received } from "../support/operations.ts";
import { scripts, textOfBytes } from "../support/scripts.ts";
import { setThresholds } from "../support/thresholds.ts";
import { until } from "../support/until.ts";
import { unpackBundle } from "./bundle.ts";
import { needingHistory } from "./history.ts";
import { alike, importRelease } from "./released_machine.ts";
import { lastRelease } from "./releases.ts";

const sizes = [199, 200, 201, 1_000, 8_191, 8_192, 8_193, 100_000, current.maxValueBytes];
const values = scripts.flatMap((sample) => sizes.map((bytes) => textOfBytes(sample, bytes)));
/** The store packs its leaves from the start. */
const packing = { "kvEntry.smallStoreKeys": 0, "kvPackedMap.leafSize": 4 };

needingHistory("0.14.0").test("releases: text in many scripts gives the snapshots and digests of 0.14.0", async () => {
  using _ = setThresholds(packing);
  const machines = [new KvMachine(), new (await importRelease("0.14.0")).KvMachine()];
  for (const machine of machines) {
    machine.usesVersion(10);
    machine.bootstrapped(0);
  }
  for (const [at, value] of [...values, ...values.toReversed()].entries()) {
    const put = { kind: "put", key: `k${at % values.length}`, value } as const;
    const context = { sequence: 1 + at, clusterTimeMs: 1 };
    assertEquals(machines[0].apply(received(put).decoded, context), machines[1].apply(put, context));
    alike(machines, (machine) => [machine.digest(), machine.statistics()]);
  }
  alike(machines, (machine) => Array.from(machine.snapshot(), (slice) => slice.slice()));
});

Deno.test(`releases: a cluster with a node of ${lastRelease} agrees on text, and each release reads the other's files`, async () => {
  using _ = setThresholds(packing);
  await using cluster = new InProcessCluster(2, { maxRaftState: 4 * 2 ** 20, onEvent() {} });
  const released: typeof current = await import(await unpackBundle(cluster.directory));
  const hashes = new Set<string>();
  for (const [first, second] of [[current, released], [released, current]]) {
    await Promise.all([cluster.start("n1", {}, first.KvServer), cluster.start("n2", {}, second.KvServer)]);
    {
      await using writer = new first.Clerk(cluster.addresses, { timeoutMs: 60_000 });
      for (const [at, value] of first === current ? values.entries() : []) await writer.put(`k${at}`, value);
      for (const server of cluster.servers.values()) {
        await using reader = server.clerk({ timeoutMs: 60_000 });
        for (const [at, value] of values.entries()) assertEquals(await reader.get(`k${at}`) === value, true, `k${at}`);
      }
    }
    const statuses = () => [...cluster.servers.values()].map((server) => server.status());
    await until("both have applied the log", () => new Set(statuses().map((one) => one.lastApplied)).size === 1);
    for (const { hash } of statuses()) hashes.add(hash);
    await Promise.all([cluster.stop("n1"), cluster.stop("n2")]);
  }
  assertEquals(hashes.size, 1);
});
