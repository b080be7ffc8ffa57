/**
 * The memory tests of MIT 6.5840, which measure what a server retains after its clients have finished.
 *
 * @module
 */
import type { Clerk, ClerkOptions } from "../../../kv/mod.ts";
import type { SuiteName } from "../harness/lab_test_case.ts";

/** The environment of a memory test. */
export interface MemoryBench {
  /** The number of clients to run in a test that sets {@link MemoryCase.hasManyClients}. */
  readonly clients: number;
  /** Creates a client of the single server. Each client has its own connection. */
  clerk(options?: ClerkOptions): Clerk;
}

/** One official test. */
export interface MemoryCase {
  readonly suite: Extract<SuiteName, "kvsrv" | "kvsrv1">;
  /** The test's official name. */
  readonly name: string;
  /** Returns the allowed memory growth in bytes for this number of clients. */
  limitBytes(clients: number): number;
  /** Whether the test uses a very large number of clients, which makes it slow. */
  readonly hasManyClients?: boolean;
  /** Whether the test stores so little that it can use an in-memory disk, which speeds up sequential calls. */
  readonly isDiskSmall?: boolean;
  /**
   * Optional setup that runs before the baseline measurement. It need not warm up the code, because the runner does
   * that with an unmeasured run of the whole test.
   */
  readonly prepare?: (bench: MemoryBench) => Promise<void>;
  /** Runs the test, and resolves to the number of calls. */
  readonly run: (bench: MemoryBench) => Promise<number>;
}
