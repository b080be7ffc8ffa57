/**
 * Non-voters that are unavailable or distant do not delay the voters' writes. Virtual time makes the result exact.
 */
import { assert, assertEquals } from "@std/assert";
import { measureWrites } from "./latency.ts";

Deno.test("four non-voters that are dead, frozen or distant raise the p99 of writes by at most a tenth", async () => {
  const alone = await measureWrites(1, "absent");
  for (const condition of ["dead", "frozen", "200 ms away"] as const) {
    const { failed, snapshots, p99 } = await measureWrites(1, condition);
    assertEquals(failed, 0, condition);
    assert(snapshots >= 5, `${condition}: the load lasted for only ${snapshots} snapshots`);
    assert(p99 <= 1.1 * alone.p99, `${condition}: the p99 is ${p99} ms, and ${alone.p99} ms without non-voters`);
  }
});
