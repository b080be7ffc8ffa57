/** Tests that the machine's memory limits the default quota only of a new store. */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { KvServer } from "../../../mod.ts";
import { QuotaPolicy } from "../../../kv/server/quota.ts";
import { pretendV8Flags } from "../../support/pretended_flags.ts";
import { slow } from "../../support/slow.ts";

const mebibyte = 2 ** 20;

/** A machine of 448 MiB, on which a new store gets 32 MiB. */
function smallMachine(containerMebibytes = 0) {
  const info = { ...Deno.systemMemoryInfo(), total: 448 * mebibyte };
  const stack = new DisposableStack();
  stack.use(stub(Deno, "systemMemoryInfo", () => info));
  stack.use(pretendV8Flags("--heap-growing-percent=50"));
  stack.use(stub(process, "constrainedMemory", () => containerMebibytes * mebibyte));
  return stack;
}

const cases = [
  { name: "a new store gets what fits", quota: 2048, storeBytes: 0, expected: 32 },
  { name: "a new store gets that also after an early write", quota: 2048, isFirstTerm: true, expected: 32 },
  { name: "a new shard group gets what fits", quota: 0, storeBytes: 0, expected: 32 },
  { name: "an existing store keeps its quota", quota: 144, expected: 144 },
  { name: "an emptied store keeps its quota", quota: 144, storeBytes: 0, expected: 144 },
  { name: "a lower quota rises to what fits", quota: 8, expected: 32 },
  { name: "--quota lowers it", quota: 144, options: { quotaBytes: 16 * mebibyte }, expected: 16 },
  { name: "a container's limit lowers it", quota: 144, container: 256, expected: 8 },
  { name: "Bun's report of no container does not lower it", quota: 144, container: 448, expected: 144 },
];

for (const { name, quota, storeBytes = 100, isFirstTerm = false, options = {}, container, expected } of cases) {
  Deno.test(`quota on a small machine: ${name}`, () => {
    using _machine = smallMachine(container);
    const state = { quotaBytes: quota * mebibyte, storeBytes, isFirstTerm };
    const policy = new QuotaPolicy(options, {}, () => state);
    assertEquals(policy.next() / mebibyte, expected);
    assertEquals(policy.isReached, quota === expected);
  });
}

/** Starts a node, writes at once, and returns the quota in MiB when the node emits `awaited` or changes it. */
async function quotaAt(awaited, options) {
  const { promise, resolve } = Promise.withResolvers();
  const onEvent = ({ event }) => [awaited, "quotaChanged"].includes(event) && resolve(null);
  await using server = await KvServer.start({ listen: "127.0.0.1:0", onEvent, ...options });
  await using clerk = server.clerk();
  await clerk.put("early", "write");
  await promise;
  await clerk.put("late", "write");
  return server.status().quotaBytes / mebibyte;
}

slow.test("quota on a small machine: a restart keeps it and warns, while a new store gets less", async () => {
  using _machine = smallMachine();
  using directory = mkdtempDisposableSync(join(tmpdir(), "balsa-quota-"));
  const dataDir = join(directory.path, "old");
  assertEquals(await quotaAt("quotaChanged", { dataDir, quotaBytes: 144 * mebibyte }), 144);
  assertEquals(await quotaAt("memorySmall", { dataDir }), 144);
  assertEquals(await quotaAt("quotaChanged", { dataDir: join(directory.path, "new") }), 32);
});
