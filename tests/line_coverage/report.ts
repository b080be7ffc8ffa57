/**
 * Turns an LCOV file into the report of `deno task test:coverage`.
 *
 * @module
 */

/** The coverage of one source file. */
export interface FileCoverage {
  /** The file's path, relative to the repository root. */
  readonly path: string;
  /** The number of lines of code. */
  readonly lines: number;
  /** The numbers of the lines that never ran, in ascending order. */
  readonly uncovered: readonly number[];
}

/** Parses an LCOV report and returns the files below `root`, a path that ends in a slash. */
export function parseLcov(text: string, root: string): FileCoverage[] {
  return text.split("end_of_record").flatMap((record) => {
    const path = /^SF:(.*)$/m.exec(record)?.[1]?.replaceAll("\\", "/") ?? "";
    if (!path.startsWith(root)) return [];
    const counts = [...record.matchAll(/^DA:(\d+),(\d+)/gm)];
    const uncovered = counts.filter(([, , count]) => count === "0").map(([, line]) => Number(line));
    return [{ path: path.slice(root.length), lines: counts.length, uncovered }];
  });
}

/**
 * Returns the coverage of a file that no test loaded. LCOV omits such files. Every line of code counts as uncovered.
 */
export function neverLoaded(path: string, source: string): FileCoverage {
  const uncovered = source.split("\n").flatMap((line, at) => /^\s*(?:$|\/\/|\/?\*)/.test(line) ? [] : [at + 1]);
  return { path, lines: uncovered.length, uncovered };
}

/**
 * Lists the uncovered lines of each file, then the coverage of each folder. The report passes if every folder has at
 * least `minPercent` coverage.
 */
export function report(
  files: readonly FileCoverage[],
  folders: readonly string[],
  minPercent: number,
): { readonly text: string; readonly passes: boolean } {
  const [details, totals]: [string[], string[]] = [[], []];
  let passes = true;
  for (const folder of folders) {
    const own = files.filter(({ path }) => path.startsWith(folder)).sort((a, b) => a.path < b.path ? -1 : 1);
    for (const { path, lines, uncovered } of own) {
      if (uncovered.length > 0) details.push(`${path}: ${uncovered.length} of ${lines}: ${ranges(uncovered)}`);
    }
    const lines = own.reduce((sum, file) => sum + file.lines, 0);
    const covered = lines - own.reduce((sum, file) => sum + file.uncovered.length, 0);
    // Round down, so that a folder just below the minimum is never shown as reaching it.
    const percent = lines === 0 ? 0 : Math.floor(1000 * covered / lines) / 10;
    const verdict = percent < minPercent ? `, below ${minPercent} %` : "";
    passes &&= verdict === "";
    totals.push(`${folder}: ${percent.toFixed(1)} % (${covered} of ${lines} lines)${verdict}`);
  }
  return { text: ["Uncovered lines", ...details, "", "Line coverage", ...totals].join("\n"), passes };
}

/** Formats ascending numbers as ranges, such as "1-3 7". */
function ranges(numbers: readonly number[]): string {
  return numbers.map((number, at) => {
    const [continues, isContinued] = [numbers[at - 1] === number - 1, numbers[at + 1] === number + 1];
    return !continues ? ` ${number}` : isContinued ? "" : `-${number}`;
  }).join("").trimStart();
}
