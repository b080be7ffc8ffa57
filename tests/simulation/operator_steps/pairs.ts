/**
 * Defines the tests of every sequence of two changes. Two test files share them, to run in parallel.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { describeFault, findFaults } from "./search.ts";
import { allPairs, type Beginning } from "./sequences.ts";

export function testPairs(beginning: Beginning): void {
  const pairs = allPairs().filter((sequence) => sequence.beginning === beginning);
  for (const [action, sequences] of Map.groupBy(pairs, ({ steps }) => steps[0]?.action)) {
    Deno.test(`operator steps: ${beginning}, ${action}, and any second change`, async () => {
      const faults = await Array.fromAsync(findFaults(sequences), describeFault);
      assertEquals(faults.length, 0, `\n${faults.slice(0, 3).join("\n\n")}`);
    });
  }
}
