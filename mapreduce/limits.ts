/**
 * All limits of MapReduce and the relations between them, which a test asserts.
 *
 * @module
 */

const mebibyte = 1024 * 1024;

/**
 * Maximum map tasks per job; each may have any number of input files. Together with {@link maxReduces}, this makes a
 * job fit into one snapshot frame.
 */
export const maxMaps = 4096;
/** Maximum reduce tasks per job. */
export const maxReduces = 1024;
export { maxTextBytes } from "../raft/encoding/text.ts";
/** Map tasks per worker if there are enough files, so that the workers finish at about the same time. */
export const tasksPerWorker = 4;
/** Target input size, in bytes, of a map task that reads small files. */
export const usualMapBytes = 32 * mebibyte;
/** The cost of opening a file, in bytes read. */
export const openingBytes = 16 * 1024;
/** Maximum length of a job's description, so that it fits into a request and a log entry. */
export const maxSpecCharacters = 400_000;
/** Maximum number of jobs that the coordinator keeps. The oldest finished job is evicted first. */
export const maxJobs = 16;
/** Maximum length of the name of a worker, job, parameter or counter. */
export const maxNameCharacters = 64;
/** Maximum counters per job. */
export const maxCounters = 64;
/** Maximum length of a failed task's message. */
export const maxMessageCharacters = 4000;
/** Maximum number of workers that the coordinator tracks. */
export const maxWorkers = 1024;

/** A task without progress for this long is given to another worker, in milliseconds of cluster time. */
export const defaultLeaseMs = 10_000;
/** The minimum lease, in milliseconds. It must outlast a few elections, or a leader change would expire every task. */
export const minLeaseMs = 500;
/**
 * Number of lease periods without progress after which an attempt is aborted. Until then, a slow attempt may still win.
 */
export const stuckLeases = 3;
/** A job fails once this many attempts at one task have failed or got stuck. */
export const maxFailures = 3;
/**
 * A job fails once one task has lost this many workers: > {@link maxFailures}, because the job may not be the cause.
 */
export const maxLosses = 20;
/** How long a worker without a task waits before it asks again, in milliseconds. */
export const idlePollMs = 100;

/** How many bytes a map task collects, approximately, before it writes them sorted. */
export const defaultBufferBytes = 32 * mebibyte;
/** How many bytes of an input file are read at a time. */
export const inputBlockBytes = 64 * 1024;
/** Characters per block in a file of sorted pairs. A reader holds one block of each file in memory. */
export const blockCharacters = 64 * 1024;
/** Maximum size of a block in bytes. One large pair can exceed the usual size: > 3 * {@link maxPairCharacters}. */
export const maxBlockBytes = 100 * mebibyte;
/** Maximum combined length of a key and its value. */
export const maxPairCharacters = 32 * mebibyte;
/** Maximum number of files in one merge. More files are merged in several passes. */
export const maxMergeFiles = 64;
