/**
 * Records the run that last caught each mutant. This is only a hint: that run is tried first and usually catches the
 * mutant again, in seconds instead of minutes. After a change to the sources, the same seed may produce a different
 * run. If that run does not catch the mutant, other seeds are tried as usual.
 *
 * `deno task sim:mutants --remember` writes these records to `last_catches.json`.
 *
 * @module
 */
import { type FocusName, focusNames } from "../plans/focused_plans.ts";
import { shardFocusNames } from "../shards/shard_focuses.ts";

/** A run that caught a mutant. */
export interface Catch {
  readonly seed: number;
  /** The run's `--focus` (a family of faults, or a scenario), if it had one. */
  readonly focus?: FocusName;
}

/** Runs, keyed by `trialName`. */
export type Catches = ReadonlyMap<string, Catch>;

const file = new URL("./last_catches.json", import.meta.url);

/** Reads `last_catches.json`. */
export async function readCatches(): Promise<Catches> {
  return parseCatches(await Deno.readTextFile(file));
}

/** Overwrites `last_catches.json`. */
export async function writeCatches(catches: Catches): Promise<void> {
  await Deno.writeTextFile(file, formatCatches(catches));
}

/** Parses the file's contents. Throws a RangeError that names the invalid entry. */
export function parseCatches(text: string): Catches {
  const entries: Record<string, { readonly seed?: unknown; readonly focus?: unknown }> = JSON.parse(text);
  return new Map(
    Object.entries(entries).map(([name, { seed, focus }]) => {
      const known = [...focusNames, ...shardFocusNames].find((one) => one === focus);
      if (typeof seed !== "number" || !Number.isSafeInteger(seed) || seed < 0 || known !== focus) {
        throw new RangeError(`Invalid recorded catch of ${name}: ${JSON.stringify({ seed, focus })}`);
      }
      return [name, known === undefined ? { seed } : { seed, focus: known }];
    }),
  );
}

/** Formats the file's contents: one line per trial, sorted by name. */
export function formatCatches(catches: Catches): string {
  const lines = [...catches].sort(([one], [other]) => one < other ? -1 : 1).map(([name, { seed, focus }]) => {
    const rest = focus === undefined ? "" : `, "focus": ${JSON.stringify(focus)}`;
    return `  ${JSON.stringify(name)}: { "seed": ${seed}${rest} }`;
  });
  return `{\n${lines.join(",\n")}\n}\n`;
}
