/**
 * Defines the tests of every pair of changes. Two test files share them, to run in parallel.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { scaled } from "../../support/scaled.ts";
import { describeFault, findFaults } from "./search.ts";
import { allPairs, type Beginning } from "./sequences.ts";

/** Some of the six orders, to bound the time. `deno task sim:operator` runs all. */
const ordersPerPair = scaled(3);

export function testPairs(beginning: Beginning): void {
  const pairs = allPairs(ordersPerPair).filter((sequence) => sequence.beginning === beginning);
  const byFirstChange = Map.groupBy(pairs, ({ steps }) => steps.find(({ action }) => action !== "close")?.action);
  for (const [action, sequences] of byFirstChange) {
    Deno.test(`operator steps: ${beginning}, ${action}, and any second change`, async () => {
      const faults = await Array.fromAsync(findFaults(sequences), describeFault);
      assertEquals(faults.length, 0, `\n${faults.slice(0, 3).join("\n\n")}`);
    });
  }
}
