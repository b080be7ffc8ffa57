/**
 * Tests how a server derives the store's quota from its memory limits, and when a cluster's quota switches from
 * counting encoded sizes to counting memory use.
 */
import { assert, assertEquals } from "@std/assert";
import process from "node:process";
import { quotaFor, quotaWithin } from "../../../kv/server/quota.ts";
import { countMemorySince } from "../../../kv/version.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { configFlags } from "../../support/deno_config.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

const mebibyte = 2 ** 20;
const wide = { value: `€${"x".repeat(999)}`, encodedBytes: 1_147, memoryBytes: 2_145 };

Deno.test("quota: the lower of the heap and the process limit decides", () => {
  const quota = (heap: number, limit: number): number =>
    Math.floor(quotaWithin((heap + 96) * mebibyte, limit * mebibyte) / mebibyte);
  assertEquals([quota(256, Infinity), quota(256, 4096), quota(4096, Infinity)], [144, 144, 2048]);
  assertEquals([4096, 1024, 512, 256, 16].map((limit) => quota(4096, limit)), [1237, 213, 42, 8, 1]);
});

Deno.test("quota: a container's memory limit applies, except on a simulated platform", () => {
  const { constrainedMemory } = process;
  try {
    process.constrainedMemory = () => 512 * mebibyte;
    assertEquals(quotaFor(), quotaWithin(Infinity, 512 * mebibyte));
    assertEquals(quotaFor({ heapLimitBytes: 8192 * mebibyte }), 2048 * mebibyte);
  } finally {
    process.constrainedMemory = constrainedMemory;
  }
});

Deno.test("quota: `ulimit -d` applies if the process may read it", { ignore: Deno.build.os !== "linux" }, async () => {
  const module = import.meta.resolve("../../../raft/ports/memory_limit.ts");
  const code = `import { processMemoryLimit } from "${module}"; console.log(String(processMemoryLimit()));`;
  const limitWith = async (permission: string): Promise<number> => {
    const run = [
      "run",
      ...await configFlags(),
      "--no-check",
      permission,
      `data:text/javascript,${encodeURIComponent(code)}`,
    ];
    const args = ["-c", 'ulimit -d 1500000 && exec "$@"', "sh", Deno.execPath(), ...run];
    return Number(
      new TextDecoder().decode((await new Deno.Command("sh", { args, stderr: "inherit" }).output()).stdout),
    );
  };
  const limit = await limitWith("--allow-all");
  assert(limit > 0 && limit <= 1_500_000 * 1024, `the limit is ${limit}`);
  assertEquals(await limitWith("--allow-read"), Infinity);
});

Deno.test("quota: a new cluster counts memory from its first write", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  await simulation.run(async () => {
    await cluster.startAll();
    await cluster.client().put("k", wide.value);
    assertEquals(cluster.server(cluster.leader() ?? "").status().storeBytes, wide.memoryBytes);
  });
});

Deno.test("quota: an upgraded cluster counts memory after upgradeAfterMs, on all replicas, for good", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { upgradeAfterMs: 20_000 });
  const allHave = (bytes: number) => () => cluster.ids.every((id) => cluster.server(id).status().storeBytes === bytes);
  await simulation.run(async () => {
    await cluster.startAll({ version: countMemorySince - 1 });
    await cluster.client().put("k", wide.value);
    await simulation.sleep(30_000);
    assert(allHave(wide.encodedBytes)());
    await cluster.stopAll();
    await cluster.startAll();
    await simulation.sleep(15_000);
    assert(allHave(wide.encodedBytes)());
    await cluster.until("the switch", allHave(wide.memoryBytes), 30_000);
    await cluster.stopAll();
    await cluster.startAll();
    await cluster.until("the replay", allHave(wide.memoryBytes));
  }, { timeoutMs: 300_000 });
});
