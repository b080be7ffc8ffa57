/**
 * Selects the released tests whose current form may hide a changed behaviour. The others run unedited anyway.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { importsOf, resolveImport } from "../../tidy/source.ts";
import { git } from "../history.ts";
import { editsSince } from "./edits.ts";

/** These check the repository's text or the test tools, and say nothing about the product's behaviour. */
const repositoryTests = [
  /^tests\/(?:tidy|tiers|run_long|quick_long|wine_long)_test/,
  /^tests\/(?:tidy|support|bench|line_coverage|simulation\/mutants)\//,
  // The explorer reads the private fields of the core.
  /^tests\/explorer\//,
  /^tests\/docs\/(?:flags|links|tasks|version)_test/,
  /^tests\/releases\/(?:suite|record_|names_)/,
];

export interface Selection {
  /** The files of quick and slow tests that were edited or deleted (`edits.ts`). */
  readonly edited: readonly string[];
  /**
   * Such files of long tests, and the other quick and slow ones that have changed or use a changed harness or fixture.
   * A changed import, for example, may hide that a name has left its module.
   */
  readonly costly: readonly string[];
}

const isLong = (path: string): boolean => path.endsWith("_long_test.ts");

/** Returns the paths under `tests/` that a module imports or names. Of a computed URL, it returns the fixed start. */
function dependenciesOf(repository: string, path: string): string[] {
  if (!path.endsWith(".ts") || !existsSync(join(repository, path))) return [];
  const text = Deno.readTextFileSync(join(repository, path));
  const { imported, named } = importsOf(text);
  const fixtures = [...text.matchAll(/new URL\(["`]((?:\.\/)?\w[\w./-]*).*, import\.meta/g)].map(([, url]) =>
    `./${url}`
  );
  return [...imported, ...named, ...fixtures]
    .flatMap((specifier) => resolveImport(path, specifier) ?? [])
    .filter((found) => found.startsWith("tests/"));
}

/** Compares the working tree with a commit. */
export function selectTests(repository: string, commit: string): Selection {
  const changed = git(repository, "diff", "--no-renames", "--diff-filter=a", "--name-only", commit, "--", "tests");
  const tests = git(repository, "ls-tree", "-r", "--name-only", commit, "tests")
    .filter((path) => path.endsWith("_test.ts") && !repositoryTests.some((pattern) => pattern.test(path)));

  const dependencies = new Map<string, string[]>();
  function usesChangedFile(test: string): boolean {
    const used = new Set([test]);
    for (const path of used) {
      if (changed.some((file) => file.startsWith(path))) return true;
      if (!dependencies.has(path)) dependencies.set(path, dependenciesOf(repository, path));
      for (const next of dependencies.get(path)!) used.add(next);
    }
    return false;
  }

  const { released } = editsSince(repository, commit);
  const edited = tests.filter((test) => released.includes(test));
  const unedited = tests.filter((test) => !released.includes(test) && !isLong(test));
  return {
    edited: edited.filter((test) => !isLong(test)),
    costly: [...edited.filter(isLong), ...unedited.filter(usesChangedFile)],
  };
}
