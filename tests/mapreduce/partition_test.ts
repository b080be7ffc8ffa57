/**
 * Tests how keys are partitioned, and that the limits are consistent with each other.
 */
import { assert, assertEquals, assertLess, assertThrows } from "@std/assert";
import { JobError } from "../../mapreduce/errors.ts";
import { checkedPartition, hashPartition } from "../../mapreduce/tasks/group_buffer.ts";
import {
  defaultLeaseMs,
  idlePollMs,
  maxBlockBytes,
  maxCounters,
  maxFailures,
  maxLosses,
  maxMaps,
  maxPairCharacters,
  maxReduces,
  minLeaseMs,
} from "../../mapreduce/limits.ts";

Deno.test("partition: a key is always assigned to the same reduce task, and keys are spread evenly", () => {
  const counts = new Array<number>(10).fill(0);
  for (let index = 0; index < 10_000; index++) {
    const place = hashPartition(`word${index}`, 10);
    assertEquals(place, hashPartition(`word${index}`, 10));
    counts[place] = (counts[place] ?? 0) + 1;
  }
  for (const count of counts) assert(count > 800 && count < 1200, `${counts}`);
  assertEquals(hashPartition("anything", 1), 0);
  // The expected value is FNV-1a of the bytes 61 00 ("a" in UTF-16LE), computed independently. Changing the hash would
  // reassign keys while a job is running.
  assertEquals(hashPartition("a", 2 ** 32), 0x2b24d044);
});

Deno.test("partition: the results of a custom partition function are validated", () => {
  assertEquals(checkedPartition((key) => key.length)("abc", 4), 3);
  for (const bad of [-1, 4, 0.5, NaN]) {
    assertThrows(() => checkedPartition(() => bad)("abc", 4), JobError, "an integer from 0 to 3");
  }
});

Deno.test("limits: the MapReduce limits are consistent with each other", () => {
  // A snapshot stores each job as one CBOR value, which may have at most 65,536 items. A task takes 8 items plus one
  // for each failed attempt, and a counter takes 3 items.
  assertLess((maxMaps + maxReduces + 1) * (8 + maxFailures) + 3 * maxCounters, 65_536);
  assertLess(3 * maxPairCharacters, maxBlockBytes);
  assertLess(maxFailures, maxLosses);
  assertLess(idlePollMs, minLeaseMs);
  assertLess(minLeaseMs, defaultLeaseMs);
});
