/**
 * A worker of `repair_patterns.ts`. It checks a share of the patterns (combinations of corrupted log entries), and
 * replies with the counts of their outcomes.
 *
 * @module
 */
import { addPatterns, type PatternTally, runPatterns } from "./patterns.ts";

/** The share of the patterns that one worker checks. */
export interface PatternShare {
  readonly index: number;
  readonly count: number;
  /** The number of clusters with varied terms. */
  readonly seeds: number;
  /** The number of patterns tried on each of those clusters. */
  readonly perSeed: number;
}

/** The results of one share: the tally for the plain cluster, and the tally for the clusters with varied terms. */
export type PatternAnswer = readonly [PatternTally, PatternTally];

/** The part of a worker's global scope that is used here. */
interface WorkerScope {
  onmessage: ((event: MessageEvent<PatternShare>) => void) | null;
  postMessage(answer: PatternAnswer): void;
}

async function checkShare({ index, count, seeds, perSeed }: PatternShare): Promise<PatternAnswer> {
  const plain = await runPatterns(1, false, index, count);
  const varied: PatternTally[] = [];
  // The step is odd, so that each seed's patterns touch all nodes and entries. Each seed starts at a different pattern.
  const step = Math.floor(4096 / perSeed) | 1;
  for (let seed = 2 + index; seed < 2 + seeds; seed += count) {
    varied.push(await runPatterns(seed, true, (seed * 7) % step, step));
  }
  return [plain, addPatterns(varied)];
}

function serve(scope: WorkerScope): void {
  scope.onmessage = async ({ data }) => scope.postMessage(await checkShare(data));
}

declare const self: WorkerScope;
serve(self);
