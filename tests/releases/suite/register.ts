/**
 * Registers a test for each selected file of the last release. A failure means that a released behaviour has changed,
 * even if today's copy of the test was adapted.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { configFlags } from "../../support/deno_config.ts";
import { commitOf, hasHistory, needingHistory, root } from "../history.ts";
import { acceptedFailures, racyTests, release } from "./accepted.ts";
import { checkOutReleasedTests } from "./checkout.ts";
import { checkFailures, runFile } from "./run.ts";
import { type Selection, selectTests } from "./select.ts";

export async function registerReleasedTests(part: keyof Selection): Promise<void> {
  const commit = commitOf(release);
  const selection: Selection = hasHistory(release) ? selectTests(root, commit) : { edited: [], costly: [] };

  needingHistory(release).test(`the tests of ${release}: each accepted failure is in a file that runs`, () => {
    const selected = [...selection.edited, ...selection.costly];
    const obsolete = Object.keys({ ...acceptedFailures, ...racyTests }).filter((file) => !selected.includes(file));
    assertEquals(obsolete, [], "Remove these files from tests/releases/suite/accepted.ts");
  });
  if (selection[part].length === 0) return;

  const flags = [...await configFlags(), "--preload=./tests/support/time_limit.ts"];
  let directory: string;
  Deno.test.beforeAll(() => {
    directory = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "balsa-released-tests-" }));
    checkOutReleasedTests(root, commit, directory);
  });
  Deno.test.afterAll(() => Deno.removeSync(directory, { recursive: true }));

  // Each test in a file has its own, shorter limit.
  const timeout = 3_600_000;
  for (const file of selection[part]) {
    Deno.test(`the tests of ${release}: ${file}`, { timeout }, async () => {
      const accepted = Object.keys(acceptedFailures[file] ?? {});
      const racy = Object.keys(racyTests[file] ?? {});
      checkFailures(await runFile(directory, file, flags), accepted, racy);
    });
  }
}
