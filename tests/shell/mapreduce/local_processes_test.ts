import { assertEquals, assertStringIncludes } from "@std/assert";
import { describeExit, isKilledByJob } from "../../../shell/mapreduce/local_processes.ts";

Deno.test("a worker that runs out of memory is replaced, on every system", () => {
  // SIGTRAP and SIGKILL; then STATUS_BREAKPOINT of Windows, as a signed and as an unsigned number.
  for (const code of [133, 137, 0x8000_0003 | 0, 0x8000_0003]) {
    assertEquals(isKilledByJob(code), true, `exit code ${code}`);
    assertStringIncludes(describeExit(code), "ran out of memory");
  }
  assertEquals([0, 1, 2].filter(isKilledByJob), []);
});
