/**
 * A program that follows the last release's guides must keep working. So today's tests of the guides run again, in a
 * copy of this checkout that has that release's README, guides and examples. Only `upgrade_steps.ts` may edit them.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { cpSync, existsSync, globSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, matchesGlob } from "node:path";
import { failuresIn } from "../support/brief_report.ts";
import { withoutExceptions } from "../support/exceptions.ts";
import { Subprocess } from "../support/subprocess.ts";
import { checkOut, commitOf, git, needingHistory, root } from "./history.ts";
import { lastRelease } from "./releases.ts";
import { testsOfNewPassages, type UpgradeStep, upgradeSteps } from "./upgrade_steps.ts";

const releasedPaths = ["README.md", "docs", "examples"];

/** The tests that run guides and examples. The other quick tests in `docs/` compare a page with today's code. */
const testFiles = [
  ...globSync("{docs,e2e/guides}/*_long_test.ts", { cwd: join(root, "tests") }).sort(),
  "docs/modelling_test.ts",
  "e2e/http/http_proxies_long_test.ts",
  "examples_long_test.ts",
];

const timeoutMs = 900_000;

/** Returns a clone with the release's guides and examples, and with today's other files. */
function assemble(): string {
  const directory = mkdtempSync(join(tmpdir(), "balsa-released-guides-"));
  addEventListener("unload", () => rmSync(directory, { recursive: true }));
  checkOut(root, commitOf(lastRelease), releasedPaths, directory);
  for (const path of git(root, "ls-files", "--cached", "--others", "--exclude-standard")) {
    if (existsSync(join(root, path))) cpSync(join(root, path), join(directory, path), { force: false });
  }
  // Some tests copy the files that Git lists.
  git(directory, "add", "--all");
  return directory;
}

/** Resets the release's files in a clone, and applies `steps` to them. */
function edit(directory: string, steps: readonly UpgradeStep[]): void {
  git(directory, "checkout", "--", ...releasedPaths);
  for (const name of git(root, "ls-tree", "-r", "--name-only", commitOf(lastRelease), ...releasedPaths)) {
    const text = Deno.readTextFileSync(join(directory, name));
    const edited = steps
      .filter(({ files }) => files === undefined || matchesGlob(name, files))
      .reduce((text, { find, replace }) => text.replaceAll(find, replace), text);
    // Writing an image back as text would corrupt it.
    if (edited !== text) Deno.writeTextFileSync(join(directory, name), edited);
  }
}

/** All runs share it, because Deno caches compiled modules by their path. */
let clone: string | undefined;

/** Runs a test file on the release's guides after `steps`. Returns the failed tests, and the report. */
async function runAfter(steps: readonly UpgradeStep[], file: string): Promise<{ failures: string[]; report: string }> {
  clone ??= assemble();
  edit(clone, steps);
  const command = [Deno.execPath(), "task", "-q", "test", `tests/${file}`, "--reporter=pretty"];
  await using tests = new Subprocess(command, { cwd: clone, env: { NO_COLOR: "1" } });
  const code = await tests.exit(timeoutMs);
  const failures = failuresIn(tests.output);
  assertEquals(code === 0, failures.length === 0, tests.printed);
  return { failures, report: tests.printed };
}

const history = needingHistory(lastRelease);

for (const file of testFiles) {
  history.test(`the guides and examples of ${lastRelease} pass ${file}`, async () => {
    const { failures, report } = await runAfter(upgradeSteps, file);
    assertEquals(withoutExceptions(failures, testsOfNewPassages[file] ?? []), [], report);
  });
}

for (const step of upgradeSteps) {
  history.test(`the upgrade step "${step.changelog}" is in the changelog, and is needed`, async () => {
    const [, topSection = ""] = Deno.readTextFileSync(join(root, "CHANGELOG.md")).split(/^## /m);
    assert(!topSection.startsWith(`${lastRelease} `), "CHANGELOG.md needs a section for the next release");
    assert(topSection.replace(/\s+/g, " ").includes(step.changelog), "The top section of CHANGELOG.md lacks the step");

    const { neededBy = "e2e/guides/guides_long_test.ts" } = step;
    assert(testFiles.includes(neededBy), `neededBy must be one of ${testFiles.join(", ")}`);
    const { failures } = await runAfter(upgradeSteps.filter((other) => other !== step), neededBy);
    const broken = withoutExceptions(failures, testsOfNewPassages[neededBy] ?? []);
    assert(broken.length > 0, `${neededBy} passes without this step: remove the step, or correct its neededBy`);
  });
}
