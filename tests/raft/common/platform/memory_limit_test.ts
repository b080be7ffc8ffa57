import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { totalmem } from "node:os";
import process from "node:process";
import {
  nodeOldGenerationLimit,
  processMemoryLimit,
  runtimeHeapLimit,
} from "../../../../raft/common/platform/memory_limit.ts";

Deno.test("memory limit: outside a container it is the machine's memory, however the runtime says so", () => {
  for (const unlimited of [0, 2 ** 63, 2 ** 64, totalmem()]) {
    using _limit = stub(process, "constrainedMemory", () => unlimited);
    assertEquals(processMemoryLimit(() => ""), totalmem());
  }
});

Deno.test("memory limit: Bun has no heap limit", () => {
  assert(Number.isFinite(runtimeHeapLimit()));
  using stack = new DisposableStack();
  Reflect.set(globalThis, "Bun", {});
  stack.defer(() => Reflect.deleteProperty(globalThis, "Bun"));
  assertEquals(runtimeHeapLimit(), undefined);
});

Deno.test("memory limit: the last of Node's flags sets the old generation, and 0 means the default", () => {
  assertEquals(nodeOldGenerationLimit("--max-old-space-size=64 --inspect --max_old_space_size=256"), 256 * 2 ** 20);
  assertEquals(nodeOldGenerationLimit("--max-old-space-size=0"), Infinity);
  assertEquals(nodeOldGenerationLimit("--max-semi-space-size=4"), Infinity);
});

Deno.test("memory limit: Node's flags count only on Node", () => {
  using stack = new DisposableStack();
  process.execArgv.push("--max-old-space-size=64");
  stack.defer(() => process.execArgv.pop());
  assertEquals(nodeOldGenerationLimit(), Infinity);
  Object.defineProperty(navigator, "userAgent", { value: "Node.js/24", configurable: true });
  stack.defer(() => Reflect.deleteProperty(navigator, "userAgent"));
  assertEquals(nodeOldGenerationLimit(), 64 * 2 ** 20);
});
