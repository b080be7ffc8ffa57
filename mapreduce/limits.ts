/**
 * All limits of MapReduce. A test checks that they are consistent with each other.
 *
 * @module
 */

const mebibyte = 1024 * 1024;

/**
 * Maximum number of map tasks per job. Each task may have any number of input files. Together with {@link maxReduces},
 * this limit ensures that the coordinator's state for a job fits into one frame of a snapshot.
 */
export const maxMaps = 4096;
/** Maximum reduce tasks per job. */
export const maxReduces = 1024;
export { maxTextBytes } from "../raft/common/encoding/text.ts";
/**
 * Target number of map tasks per worker, if there are enough files. With several tasks per worker, all workers finish
 * at about the same time.
 */
export const tasksPerWorker = 4;
/** Target input size, in bytes, of a map task that reads small files. */
export const usualMapBytes = 32 * mebibyte;
/** Estimated cost of opening a file, expressed as the number of bytes that could be read in the same time. */
export const openingBytes = 16 * 1024;
/** Maximum length of a job's description, so that it fits into a request and a log entry. */
export const maxSpecCharacters = 400_000;
/** Maximum number of jobs that the coordinator keeps. At this limit, a new job evicts the oldest finished job. */
export const maxJobs = 16;
/** Maximum length of the name of a worker, job, parameter or counter. */
export const maxNameCharacters = 64;
/** Maximum counters per job. */
export const maxCounters = 64;
/** Maximum length of the error message of a failed task. */
export const maxMessageCharacters = 4000;
/** Maximum number of workers that the coordinator tracks. */
export const maxWorkers = 1024;

/**
 * Default duration of a worker's lease on a task, in milliseconds of cluster time (the clock that the log replicates).
 * A task that makes no progress for this long is reassigned to another worker.
 */
export const defaultLeaseMs = 10_000;
/**
 * Minimum lease duration, in milliseconds. A lease must outlast a few Raft elections, because otherwise a leader change
 * would expire every lease.
 */
export const minLeaseMs = 500;
/**
 * A worker aborts an attempt (one execution of a task) after this many lease periods without progress. The task is
 * already reassigned after one such period, but the stuck attempt keeps running and may still finish first.
 */
export const stuckLeases = 3;
/**
 * Maximum number of failed attempts per task. An attempt fails if it throws an error or is aborted for lack of
 * progress. The job fails when a task reaches this number.
 */
export const maxFailures = 3;
/**
 * Maximum number of lost leases per task. A worker loses its lease if it exits, goes silent or makes no progress. The
 * job fails when a task reaches this number. The limit is higher than {@link maxFailures}, because a worker can die for
 * reasons unrelated to the job.
 */
export const maxLosses = 20;
/**
 * How long a worker without a task waits before it asks again, in milliseconds. The first pause is short, because a
 * small job's next phase is about to start; each further one is twice as long, up to {@link idlePollMs}.
 */
export const firstPollMs = 5;
/** The longest such pause. */
export const idlePollMs = 100;

/**
 * Default size of a map task's buffer, in bytes. When the buffer reaches about this size, its key/value pairs are
 * sorted and written to disk.
 */
export const defaultBufferBytes = 32 * mebibyte;
/** How many bytes of an input file are read at a time. */
export const inputBlockBytes = 64 * 1024;
/** Characters per block in a file of sorted pairs. A reader holds one block of each file in memory. */
export const blockCharacters = 64 * 1024;
/**
 * Maximum size of a block in bytes. A block must be able to hold the largest pair, and a character takes up to three
 * bytes in UTF-8. So this limit must be more than three times {@link maxPairCharacters}.
 */
export const maxBlockBytes = 100 * mebibyte;
/** Maximum combined length of a key and its value. */
export const maxPairCharacters = 32 * mebibyte;
/** Maximum number of files in one merge. If there are more files, they are merged in several passes. */
export const maxMergeFiles = 64;
