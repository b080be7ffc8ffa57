/**
 * Tests how storage keeps track of the log's size.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { LogSizes } from "../../../raft/storage/log_sizes.ts";
import { slow } from "../../support/slow.ts";

Deno.test("log sizes track appends, replaced suffixes, snapshots and restarts", () => {
  const sizes = new LogSizes(0);
  for (let index = 1; index <= 10; index++) sizes.append(index, index);
  assertEquals([sizes.bytes, sizes.lastIndex], [55, 10]);
  assertEquals([0, 1, 4, 10, 11].map((index) => sizes.bytesThrough(index)), [0, 1, 10, 55, 55]);
  sizes.append(8, 100);
  assertEquals([sizes.bytes, sizes.lastIndex], [28 + 100, 8]);
  sizes.dropThrough(5);
  assertEquals([sizes.bytes, sizes.lastIndex], [6 + 7 + 100, 8]);
  assertEquals([4, 5, 6, 7, 8].map((index) => sizes.bytesThrough(index)), [0, 0, 6, 13, 113]);
  sizes.dropThrough(3);
  assertEquals(sizes.bytes, 6 + 7 + 100);
  sizes.append(6, 60);
  assertEquals([sizes.bytes, sizes.lastIndex], [60, 6]);
  sizes.append(7, 1);
  assertEquals(sizes.bytes, 61);
  assertThrows(() => sizes.append(9, 1), Error, "gap");
  sizes.dropThrough(7);
  assertEquals([sizes.bytes, sizes.lastIndex], [0, 7]);
  sizes.dropThrough(20);
  sizes.append(15, 5);
  assertEquals([sizes.bytes, sizes.lastIndex], [0, 20]);
  sizes.append(21, 5);
  assertEquals(sizes.bytes, 5);
  sizes.restart(4);
  assertEquals([sizes.bytes, sizes.lastIndex], [0, 4]);
});

slow.test("the sizes of a long log stay exact in total and for its newest entries, and close for the others", () => {
  const sizes = new LogSizes(0);
  for (let index = 1; index <= 200_000; index++) sizes.append(index, 1024);
  const kibThrough = (...indexes: number[]): number[] => indexes.map((index) => sizes.bytesThrough(index) / 1024);
  assertEquals(kibThrough(255, 256, 1_000, 140_001, Infinity), [0, 256, 768, 140_001, 200_000]);
  sizes.dropThrough(512);
  assertEquals(kibThrough(300, 1_024, Infinity), [0, 512, 199_488]);
  for (let index = 1_025; index <= 150_000; index++) sizes.append(index, 2048);
  assertEquals(kibThrough(1_024, 2_048, Infinity), [512, 512 + 2 * 1_024, 512 + 2 * (150_000 - 1_024)]);
});
