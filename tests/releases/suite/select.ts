/**
 * Selects the released tests whose current form may hide a changed behaviour. The others run unedited anyway.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { importsOf, resolveImport } from "../../tidy/source.ts";
import { git } from "../history.ts";

/** These check the repository's text or the test tools, and say nothing about the product's behaviour. */
const repositoryTests = [
  /^tests\/(?:tidy|run_long|quick_long|wine_long)_test/,
  /^tests\/(?:tidy|support|bench|line_coverage|simulation\/mutants)\//,
  /^tests\/docs\/(?:flags|links|tasks|version)_test/,
  /^tests\/releases\/(?:suite|record_|names_)/,
];

export interface Selection {
  /** The files of quick and slow tests that were edited, moved or deleted. */
  readonly edited: readonly string[];
  /** Such files of long tests, and the unedited quick and slow ones that use an edited harness or fixture. */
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

/** Removes the marks of slow tests, and the layout that `deno fmt` may change with them. Strings stay as they are. */
function withoutSlowMarks(lines: readonly string[]): string {
  return lines.join("\n")
    .replace(/^import \{ slow \} from .*\n/m, "")
    .replaceAll("slow.test(", "Deno.test(")
    .replace(/\bslow\((\w+(?:\([^()]*\))?)\)\(/g, "$1(")
    .replace(/("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`)|,\s*(?=[)\]}])|\s+/g, "$1");
}

/** Whether a file has the same tests as at the commit, although other ones may be slow. CI runs them all anyway. */
function differsOnlyInMarks(repository: string, commit: string, path: string): boolean {
  if (!path.endsWith("_test.ts") || !existsSync(join(repository, path))) return false;
  const current = Deno.readTextFileSync(join(repository, path)).split("\n").filter((line) => line !== "");
  return withoutSlowMarks(current) === withoutSlowMarks(git(repository, "show", `${commit}:${path}`));
}

/** Compares the working tree with a commit. */
export function selectTests(repository: string, commit: string): Selection {
  const changed = git(repository, "diff", "--no-renames", "--diff-filter=a", "--name-only", commit, "--", "tests")
    .filter((path) => !differsOnlyInMarks(repository, commit, path));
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

  const edited = tests.filter((test) => changed.includes(test));
  const unedited = tests.filter((test) => !changed.includes(test) && !isLong(test));
  return {
    edited: edited.filter((test) => !isLong(test)),
    costly: [...edited.filter(isLong), ...unedited.filter(usesChangedFile)],
  };
}
