/**
 * Mutants of the job queue.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

export const queueMutants: readonly Mutant[] = [
  {
    name: "job-ended-without-its-claim",
    origin: "each change of a job compares the marker that it replaces",
    file: "kv/client/queue/claims.ts",
    find: "{ compare: [marker], then:",
    replace: "{ then:",
    whyItMatters: "a job's writes commit twice",
    focus: "queues",
    provokes: ["jobs"],
  },
  {
    name: "job-completed-after-a-refusal",
    origin: "returning after a failed complete() does not complete the job",
    file: "kv/client/queue/attempt.ts",
    find: "&& this.#refusal !== null)",
    replace: "&& this.#refusal !== null && this.#committed !== null)",
    whyItMatters: "a job disappears without its writes",
    focus: "queues",
    swarm: "shards",
  },
  {
    name: "job-of-a-busy-worker-not-swept",
    origin: "bull 2759: jobs stay active after a restart",
    file: "kv/client/queue/sweep.ts",
    find: "of page.folders)",
    replace: "of page.folders.slice(0, 0))",
    whyItMatters: "the jobs of a worker that died with all its slots taken run for ever",
    focus: "queues",
  },
];
