/**
 * A worker thread of `deno task test:lab`. It runs a test with each requested seed in turn.
 *
 * @module
 */
import { type LabRun, runVirtual } from "./run_case.ts";
import { caseName, labCases } from "./suites.ts";

/** A request to a worker. */
export interface WorkerTask {
  /** The test's name, as `suite/name`. */
  readonly test: string;
  /** The seeds to run. */
  readonly seeds: readonly number[];
}

/** The worker's reply. */
export interface WorkerResult {
  /** The test's name, as `suite/name`. */
  readonly test: string;
  /** One run for each seed. */
  readonly runs: readonly LabRun[];
}

/** The part of a worker's global scope that is used here. */
interface WorkerScope {
  onmessage: ((event: MessageEvent<WorkerTask>) => void) | null;
  postMessage(answer: WorkerResult): void;
}

/** Handles the tasks that arrive as messages. */
function serve(scope: WorkerScope): void {
  scope.onmessage = async ({ data }) => {
    const test = labCases.find((candidate) => caseName(candidate) === data.test);
    const runs: LabRun[] = [];
    if (test === undefined) throw new Error(`Cannot run ${data.test}: there is no such test`);
    for (const seed of data.seeds) runs.push(await runVirtual(test, seed));
    scope.postMessage({ test: data.test, runs });
  };
}

declare const self: WorkerScope;
serve(self);
