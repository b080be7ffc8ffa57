import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { totalmem } from "node:os";
import process from "node:process";
import {
  configuredMemoryLimit,
  heapGrowth,
  oldGenerationFlag,
  processMemoryLimit,
  runtimeHeapLimit,
} from "../../../../raft/common/platform/memory_limit.ts";

Deno.test("memory limit: outside a container it is the machine's memory, however the runtime says so", () => {
  for (const unlimited of [0, 2 ** 63, 2 ** 64, totalmem()]) {
    using _limit = stub(process, "constrainedMemory", () => unlimited);
    assertEquals(processMemoryLimit(() => ""), totalmem());
  }
});

const v1 = "5:pids:/other\n4:memory:/app.slice/a.service\n0::/other\n";
const v2 = "0::/app.slice/a.service\n";
const limitedGroups = [
  ["the group", v2, "app.slice/a.service/memory.max"],
  ["the group's memory.high", v2, "app.slice/a.service/memory.high"],
  ["a parent", v2, "app.slice/memory.max"],
  ["a parent's memory.high", v2, "app.slice/memory.high"],
  ["a container's root", "0::/\n", "memory.high"],
  ["a group of version 1", v1, "memory/app.slice/a.service/memory.limit_in_bytes"],
  ["a parent of version 1", v1, "memory/app.slice/memory.limit_in_bytes"],
  ["a controller that shares its hierarchy", "3:cpu,memory:/a\n", "memory/a/memory.limit_in_bytes"],
];

for (const [name, memberships, file] of limitedGroups) {
  Deno.test(`memory limit: the lowest of the cgroups applies: ${name}`, () => {
    using _limit = stub(process, "constrainedMemory", () => 0);
    const limitWith = (text: string, others: string): number =>
      configuredMemoryLimit((path) =>
        path === "/proc/self/cgroup" ? memberships : path === `/sys/fs/cgroup/${file}` ? text : others
      );
    for (const others of ["", "max\n", "9223372036854771712\n", "2000\n"]) {
      assertEquals(limitWith("1000\n", others), 1000);
    }
    assertEquals(limitWith("max\n", "9223372036854771712\n"), Infinity);
  });
}

Deno.test("memory limit: without the permissions, nothing is read that Deno would prompt for", () => {
  using _query = stub(Deno.permissions, "querySync", () => ({ state: "prompt" }) as Deno.PermissionStatus);
  using _variable = stub(Deno.env, "get", () => "--max-old-space-size=64");
  using _container = stub(process, "constrainedMemory", () => 1000);
  assertEquals([processMemoryLimit(), oldGenerationFlag()], [Infinity, Infinity]);
});

Deno.test("memory limit: the heap's growth follows its limit, unless a flag sets it", () => {
  const growthOf = (oldMiB: number, flags = "") => heapGrowth((oldMiB + 96) * 2 ** 20, flags);
  assertEquals([64, 256, 1024, 2048].map((size) => growthOf(size).factor.toFixed(1)), ["1.3", "1.3", "1.6", "4.0"]);
  assertEquals(growthOf(4096, "--heap-growing-percent=50,--initial-heap-size=192"), { factor: 1.5, extraBytes: 0 });
  assertEquals(growthOf(4096, "--max-semi-space-size=64 --initial-heap-size=200").extraBytes, (96 + 8) * 2 ** 20);
});

Deno.test("memory limit: Bun has no heap limit", () => {
  assert(Number.isFinite(runtimeHeapLimit()));
  using stack = new DisposableStack();
  Reflect.set(globalThis, "Bun", {});
  stack.defer(() => Reflect.deleteProperty(globalThis, "Bun"));
  assertEquals(runtimeHeapLimit(), undefined);
});

Deno.test("memory limit: the last flag sets the old generation, and 0 means the default", () => {
  assertEquals(oldGenerationFlag("--max-old-space-size=64 --inspect --max_old_space_size=256"), 256 * 2 ** 20);
  assertEquals(oldGenerationFlag("--max-old-space-size=0"), Infinity);
  assertEquals(oldGenerationFlag("--max-semi-space-size=4"), Infinity);
});

Deno.test("memory limit: Node's flags count only on Node", () => {
  using stack = new DisposableStack();
  process.execArgv.push("--max-old-space-size=64");
  stack.defer(() => process.execArgv.pop());
  assertEquals(oldGenerationFlag(), Infinity);
  Object.defineProperty(navigator, "userAgent", { value: "Node.js/24", configurable: true });
  stack.defer(() => Reflect.deleteProperty(navigator, "userAgent"));
  assertEquals(oldGenerationFlag(), 64 * 2 ** 20);
});
