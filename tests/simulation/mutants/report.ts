/**
 * Reports which check caught which mutant, and how quickly.
 *
 * @module
 */
import { checkNames, exemptChecks } from "./checks.ts";
import type { Catch } from "./last_catches.ts";
import { type Mutant, trialName } from "./mutant.ts";
import { focusSeedsOf, type Trial } from "./trial.ts";

/** The result of a trial, which is one attempt to catch one mutant. */
export interface Tried {
  readonly mutant: Mutant;
  /** The only check that was enabled, or null if all checks were enabled. */
  readonly only: string | null;
  readonly trial: Trial;
}

/** Formats a trial as one line. */
export function lineOf({ mutant, only, trial: { verdict, tookMs } }: Tried): string {
  const name = trialName(mutant, only).padEnd(58);
  const took = `${(tookMs / 1000).toFixed(1)} s`.padStart(8);
  switch (verdict.kind) {
    case "caught": {
      const again = verdict.seeds === 1 ? "1 seed" : `${verdict.seeds} seeds`;
      const seeds = verdict.isAgain ? "as before" : again;
      const missedFocus = mutant.focus === undefined || verdict.isAgain
        ? ""
        : `  after ${focusSeedsOf(mutant.focus)} seeds focused on ${mutant.focus} missed it`;
      const focus = verdict.focus === undefined ? missedFocus : `  focused on ${verdict.focus}`;
      return `${name} ${verdict.check.padEnd(26)} ${seeds.padStart(10)} ${took}${focus}`;
    }
    case "explored": {
      const steps = `${verdict.steps} ${verdict.steps === 1 ? "step" : "steps"}`;
      return `${name} ${verdict.invariant.padEnd(26)} ${steps.padStart(10)} ${took}  explored in ${mutant.exploredIn}`;
    }
    case "passed":
      return `${name} ${"SURVIVES".padEnd(26)} ${"all seeds".padStart(10)} ${took}`;
    case "outOfTime":
      return `${name} ${"SURVIVES".padEnd(26)} ${`${verdict.seeds}+ seeds`.padStart(10)} ${took}`;
    case "broken":
      return `${name} ${"DOES NOT RUN".padEnd(26)} ${"".padStart(10)} ${took}\n  ${firstLines(verdict.message)}`;
  }
}

function firstLines(text: string): string {
  return text.split("\n").slice(0, 6).join("\n  ");
}

/** Returns the names of the trials that did not catch their mutant. */
export function survivors(tried: readonly Tried[]): string[] {
  const left = tried.filter(({ trial: { verdict } }) => verdict.kind !== "caught" && verdict.kind !== "explored");
  return left.map(({ mutant, only }) => trialName(mutant, only));
}

/** Returns the runs that caught a mutant, keyed by trial name. */
export function catchesOf(tried: readonly Tried[]): Map<string, Catch> {
  const catches = new Map<string, Catch>();
  for (const { mutant, only, trial: { verdict } } of tried) {
    if (verdict.kind !== "caught") continue;
    const { seed, focus } = verdict;
    catches.set(trialName(mutant, only), focus === undefined ? { seed } : { seed, focus });
  }
  return catches;
}

/** Returns the names of the mutants that each check caught. */
export function caughtBy(tried: readonly Tried[]): Map<string, string[]> {
  const found = new Map<string, string[]>(checkNames.map((name) => [name, []]));
  for (const { mutant, trial: { verdict } } of tried) {
    if (verdict.kind !== "caught") continue;
    const names = found.get(verdict.check) ?? [];
    if (!names.includes(mutant.name)) found.set(verdict.check, [...names, mutant.name]);
  }
  return found;
}

/** Returns the checks that caught no mutant and are not exempt. */
export function idleChecks(tried: readonly Tried[]): string[] {
  return [...caughtBy(tried)].filter(([check, names]) => names.length === 0 && !exemptChecks.has(check)).map((
    [check],
  ) => check);
}

/** Formats the summary of all trials. */
export function matrix(tried: readonly Tried[]): string {
  const lines = ["Mutants, grouped by the check of the simulation that caught them"];
  for (const [check, names] of caughtBy(tried)) {
    const remark = names.length === 0 && exemptChecks.has(check) ? "(exempt)" : "";
    lines.push(`  ${check.padEnd(26)} ${String(names.length).padStart(3)}  ${names.join(", ")}${remark}`);
  }
  const all = tried.filter(({ only }) => only === null);
  const caught = all.flatMap(({ trial: { verdict } }) => verdict.kind === "caught" ? [verdict] : []);
  const explored = all.filter(({ trial }) => trial.verdict.kind === "explored").length;
  const counts = caught.flatMap(({ isAgain, seeds }) => isAgain ? [] : [seeds]).sort((one, other) => one - other);
  const median = counts[Math.floor((counts.length - 1) / 2)] ?? 0;
  const others = counts.length === 0
    ? ""
    : `; seeds needed to catch the others: median ${median}, maximum ${counts.at(-1) ?? 0}`;
  lines.push(
    `${explored + caught.length} of ${all.length} mutants caught, ${explored} of them by the explorer and ` +
      `${caught.length - counts.length} by the run that caught them last time${others}`,
  );
  return lines.join("\n");
}
