/**
 * Runs one test of MIT 6.5840 once, in virtual time or in real time.
 *
 * @module
 */
import { realClock, sleep } from "../../raft/common/ports/clock.ts";
import { courseTimeLimitMs, type LabCase } from "./harness/lab_test_case.ts";
import { RealWorld } from "./harness/real_world.ts";
import { SimulatedWorld } from "./harness/simulated_world.ts";
import { LabFailure } from "./harness/world.ts";

/** The outcome of a run. */
export interface LabRun {
  /** The run's seed. */
  readonly seed: number;
  /** The failure message, or null if the run passed. */
  readonly failure: string | null;
  /** The duration of the run, in virtual time if the run was simulated. */
  readonly seconds: number;
  /** Requests sent. */
  readonly rpcs: number;
  /** Bytes sent in both directions. */
  readonly bytes: number;
  /** The number of committed commands (in the Raft suite) or client calls (in the other suites). */
  readonly operations: number;
  /** The hash of the trace. Equal seeds give equal hashes. The hash is empty for a run in real time. */
  readonly hash: string;
}

/** Runs `test` in virtual time. If `onTrace` is given, it receives the readable trace at the end. */
export async function runVirtual(
  test: LabCase,
  seed: number,
  onTrace?: (lines: readonly string[]) => void,
): Promise<LabRun> {
  using world = new SimulatedWorld(`${test.suite}/${test.name}`, seed, { record: onTrace !== undefined });
  let failure: string | null = null;
  let operations = 0;
  try {
    ({ operations } = await world.simulation.run(() => test.run(world), { timeoutMs: courseTimeLimitMs }));
  } catch (error) {
    failure = error instanceof Error ? error.stack ?? error.message : String(error);
  }
  onTrace?.(world.simulation.trace.lines);
  return {
    seed,
    failure,
    operations,
    ...world.traffic(),
    seconds: world.simulation.nowMs / 1000,
    hash: world.simulation.trace.hash,
  };
}

/**
 * Runs `test` on TCP and files. With `usesProcesses`, each server runs in its own process. The seed determines the
 * scenario's random choices but not the timing, so it does not reproduce a run.
 */
export async function runReal(test: LabCase, seed: number, usesProcesses: boolean): Promise<LabRun> {
  let onRejection = (_reason: unknown): void => {};
  // Declared first so that it is disposed of last: leftover tasks may reject during teardown.
  using _rejections = listenForRejections((reason) => onRejection(reason));
  await using world = await RealWorld.make(`${test.suite}/${test.name}`, seed, usesProcesses);
  onRejection = (reason) => world.fail(reason);
  const startedMs = performance.now();
  let failure: string | null = null;
  let operations = 0;
  const limit = new AbortController();
  try {
    const timeout = sleep(realClock, courseTimeLimitMs, limit.signal).then(() => {
      throw new LabFailure(`the test took more than ${courseTimeLimitMs / 1000} s`);
    });
    timeout.catch(() => {});
    ({ operations } = await Promise.race([test.run(world), world.failed, timeout]));
  } catch (error) {
    failure = error instanceof Error ? error.stack ?? error.message : String(error);
  } finally {
    limit.abort();
  }
  const seconds = (performance.now() - startedMs) / 1000;
  return { seed, failure, operations, ...world.traffic(), seconds, hash: "" };
}

/** Calls `onRejection` for every unhandled rejection. */
function listenForRejections(onRejection: (reason: unknown) => void): Disposable {
  const listener = (event: PromiseRejectionEvent): void => {
    event.preventDefault();
    onRejection(event.reason);
  };
  globalThis.addEventListener("unhandledrejection", listener);
  return { [Symbol.dispose]: () => globalThis.removeEventListener("unhandledrejection", listener) };
}
