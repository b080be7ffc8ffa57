/**
 * Runs an operation with a given number of calls in flight, and measures throughput and latency.
 *
 * @module
 */

/** The results of one run. */
export interface Measurement {
  /** Calls in flight at any time. */
  readonly concurrency: number;
  /** Completed calls per second. */
  readonly perSecond: number;
  /** Median latency, in milliseconds. */
  readonly p50Ms: number;
  /** 99th percentile latency, in milliseconds. */
  readonly p99Ms: number;
  /** Maximum latency, in milliseconds. */
  readonly maxMs: number;
}

/** Returns the median: the middle number, or the mean of the two in the middle. Returns NaN for an empty array. */
export function median(numbers: readonly number[]): number {
  const sorted = Float64Array.from(numbers).sort();
  return ((sorted[(sorted.length - 1) >> 1] ?? NaN) + (sorted[sorted.length >> 1] ?? NaN)) / 2;
}

/** Starts one call, and must call `done` exactly once when the call has finished. */
export type Operation = (done: () => void) => void;

/** Keeps `concurrency` calls in flight for `seconds`, after a warm-up that lasts a tenth as long. */
export async function measure(concurrency: number, seconds: number, operation: Operation): Promise<Measurement> {
  await measureAtOnce(concurrency, seconds / 10, operation);
  return await measureAtOnce(concurrency, seconds, operation);
}

/** A {@link Measurement} with its number of calls. */
export interface CountedMeasurement extends Measurement {
  readonly calls: number;
}

/** Like {@link measure}, without the warm-up. */
export function measureAtOnce(concurrency: number, seconds: number, operation: Operation): Promise<CountedMeasurement> {
  const endMs = performance.now() + seconds * 1000;
  return measureWhile(concurrency, (nowMs) => nowMs < endMs, operation);
}

/** Like {@link measureAtOnce}, until `end` settles. */
export function measureUntil(
  concurrency: number,
  end: Promise<unknown>,
  operation: Operation,
): Promise<CountedMeasurement> {
  let isOver = false;
  void end.finally(() => isOver = true);
  return measureWhile(concurrency, () => !isOver, operation);
}

async function measureWhile(
  concurrency: number,
  goesOn: (nowMs: number) => boolean,
  operation: Operation,
): Promise<CountedMeasurement> {
  const startMs = performance.now();
  const durations = await runWhile(concurrency, goesOn, operation);
  const elapsedMs = performance.now() - startMs;
  const sorted = Float64Array.from(durations).sort();
  const at = (share: number): number => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? NaN;
  return {
    concurrency,
    calls: sorted.length,
    perSecond: sorted.length / elapsedMs * 1000,
    p50Ms: median(durations),
    p99Ms: at(0.99),
    maxMs: at(1),
  };
}

function runWhile(concurrency: number, goesOn: (nowMs: number) => boolean, operation: Operation): Promise<number[]> {
  const { promise, resolve } = Promise.withResolvers<number[]>();
  const durations: number[] = [];
  let running = concurrency;
  const next = (): void => {
    const startMs = performance.now();
    operation(() => {
      const nowMs = performance.now();
      durations.push(nowMs - startMs);
      if (goesOn(nowMs)) next();
      else if (--running === 0) resolve(durations);
    });
  };
  for (let call = 0; call < concurrency; call++) next();
  return promise;
}

/** Returns the items in their order for an even round, and reversed for an odd one. */
export function alternating<Item>(items: readonly Item[], round: number): readonly Item[] {
  return round % 2 === 0 ? items : items.toReversed();
}

/**
 * Runs `trial` for each subject: once to warm up, and then `trials` times in alternating order, so that a change in the
 * machine's speed affects all alike. Returns the results of each subject.
 */
export async function inTurns<Subject, Result>(
  subjects: readonly Subject[],
  trials: number,
  trial: (subject: Subject) => Promise<Result>,
): Promise<Result[][]> {
  for (const subject of subjects) await trial(subject);
  const all = subjects.map((subject) => ({ subject, results: [] as Result[] }));
  for (let round = 0; round < trials; round++) {
    for (const { subject, results } of alternating(all, round)) results.push(await trial(subject));
  }
  return all.map(({ results }) => results);
}
