/**
 * Warms systems up until their rates are level. V8 keeps compiling a node's code for about its first 100,000 puts, and
 * real nodes run for months. What a new cluster achieves meanwhile is reported separately, as the cold rate.
 *
 * @module
 */
import { alternating, median } from "./measure.ts";

/** A cold rate covers the first two seconds of a load. Only a smoke test, of less than a second, cuts that short. */
export function coldSeconds(seconds: number): number {
  return seconds < 1 ? seconds : 2;
}

/** A short period of load. */
export interface Turn {
  readonly calls: number;
  readonly perSecond: number;
}

/** The rate rises in steps, so a plateau before this many calls proves nothing. */
const minCalls = 100_000;
/** A rate is level if the median of this many turns is at most `maxRise` times that of as many turns before them. */
const comparedTurns = 3;
const maxRise = 1.05;

function callsOf(turns: readonly Turn[]): number {
  return turns.reduce((sum, { calls }) => sum + calls, 0);
}

function isLevel(turns: readonly Turn[]): boolean {
  if (turns.length < 2 * comparedTurns || callsOf(turns) < minCalls) return false;
  const rates = turns.slice(-2 * comparedTurns).map(({ perSecond }) => perSecond);
  return median(rates.slice(comparedTurns)) <= maxRise * median(rates.slice(0, comparedTurns));
}

/**
 * Loads the subjects in turns until all rates are level, or each has had `maxTurns`. Returns the calls that each has
 * made. All continue to the end, because a subject that has been idle is measured slower than an identical one.
 */
export async function untilLevel<Subject>(
  subjects: readonly Subject[],
  maxTurns: number,
  runTurn: (subject: Subject) => Promise<Turn>,
): Promise<number[]> {
  const runs = subjects.map((subject) => ({ subject, turns: [] as Turn[] }));
  for (let round = 0; round < maxTurns; round++) {
    for (const { subject, turns } of alternating(runs, round)) turns.push(await runTurn(subject));
    if (runs.every(({ turns }) => isLevel(turns))) break;
  }
  return runs.map(({ turns }) => callsOf(turns));
}
