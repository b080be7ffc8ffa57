/**
 * A worker's memory is bounded, however much a reduce task reads.
 */
import { assert, assertEquals, assertGreaterOrEqual, assertLess } from "@std/assert";
import { ByteBuffer } from "../../mapreduce/tasks/run_file.ts";
import { heapMebibytesFor } from "../../shell/mapreduce/settings.ts";
import { runLargeReduce } from "./reduce_memory.ts";
import { workerMemoryLimitBytes } from "./worker_memory.ts";

const mebibyte = 1024 * 1024;

Deno.test("memory: a worker stays below its memory limit while a reduce task reads twice that much data", async () => {
  const { reduceBytes, workerBytes } = await runLargeReduce(2 * workerMemoryLimitBytes / mebibyte);
  assertGreaterOrEqual(reduceBytes, 2 * workerMemoryLimitBytes);
  if (Deno.build.os === "linux") assert(workerBytes > 0, "nothing was measured");
  assertLess(workerBytes, workerMemoryLimitBytes);
});

Deno.test("memory: the heap has room for the largest input at two bytes per character, plus the buffer", () => {
  const usual = heapMebibytesFor({ largestTextBytes: 8 * mebibyte, bufferBytes: 32 * mebibyte });
  assertEquals(usual, 136);
  const large = heapMebibytesFor({ largestTextBytes: 500 * mebibyte + 1, bufferBytes: mebibyte });
  assertEquals(large, 40 + 2001 + 2);
});

Deno.test("memory: a buffer reuses its allocation, but does not keep a huge allocation", () => {
  const buffer = new ByteBuffer();
  const first = buffer.take(1000);
  assertEquals(first.length, 1000);
  assert(buffer.take(30_000).buffer === first.buffer, "the second request fits into the first allocation");
  const larger = buffer.take(100_000);
  assertEquals(larger.length, 100_000);
  const huge = buffer.take(10 * mebibyte);
  assertEquals(huge.length, 10 * mebibyte);
  assert(buffer.take(100_000).buffer === larger.buffer, "the huge allocation was not kept");
});
