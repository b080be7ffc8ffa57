/**
 * The messages in the coordinator's state and results. Replicas compare digests of results, so a node with other wording
 * would diverge during a rolling upgrade.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const replicatedMessages = {
  task: (kind: string, index: number): string => kind === "publish" ? "the publish task" : `${kind} task ${index}`,
  attempt: (task: string, attempt: number, worker: string, problem: string): string =>
    `${task}, attempt ${attempt} by ${worker}: ${problem}`,
  silent: (leaseMs: number): string => `its worker was silent for ${leaseMs} ms`,
  stuck: (leaseMs: number): string => `it has shown no progress for ${leaseMs} ms`,
  failed: (task: string, times: number, error: string): string =>
    `${task} has failed ${times === 3 ? "three" : times} times, at last with:\n${error}`,
  lost: (task: string, times: number, reason: string): string =>
    `${task} was lost ${times} times, the last time because ${reason}; see whether its workers crash, or give a longer lease`,
  tooManyCounters: (limit: number, names: string): string =>
    `its tasks have more than ${limit} counters together (${names}, …); for more names, use keys and reduce`,
  cancelled: "the job was cancelled",
  tooManyJobs: (limit: number): string => `${limit} jobs are running; try again when one of them has ended`,
} as const;
