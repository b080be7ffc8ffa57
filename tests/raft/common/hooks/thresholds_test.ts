import { assert, assertEquals, assertThrows } from "@std/assert";
import { defineThresholds } from "../../../../raft/common/hooks/thresholds.ts";
import { SeededRandom } from "../../../../raft/testing/mod.ts";
import { setThresholds, shrinkThresholds } from "../../../support/thresholds.ts";

const sample = defineThresholds("sample", { batch: { normal: 1000, tiny: 2 }, chunk: { normal: 5000, tiny: 8 } });

Deno.test("thresholds: an override holds until it is disposed of, and overrides nest", () => {
  {
    using _outer = setThresholds({ "sample.batch": 3 });
    {
      using _inner = setThresholds({ "sample.chunk": 9 });
      assertEquals(sample, { batch: 3, chunk: 9 });
    }
    assertEquals(sample, { batch: 3, chunk: 5000 });
  }
  assertEquals(sample, { batch: 1000, chunk: 5000 });
});

Deno.test("thresholds: an unknown name is rejected, and changes nothing", () => {
  assertThrows(() => setThresholds({ "sample.batch": 3, "sample.typo": 1 }), RangeError, "sample.typo");
  assertEquals(sample.batch, 1000);
});

Deno.test("thresholds: the simulator shrinks each threshold to between one and four times its smallest value", () => {
  const seen = new Set();
  for (let seed = 1; seed <= 100; seed++) {
    using _tiny = shrinkThresholds(new SeededRandom(seed), 1);
    assert(sample.chunk >= 8 && sample.chunk <= 32);
    seen.add(sample.batch);
  }
  assertEquals([...seen].sort(), [2, 3, 4, 5, 6, 7, 8]);
});
