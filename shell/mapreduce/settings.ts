/**
 * The command lines of the MapReduce processes, with their settings and permissions. Each process gets only the
 * permissions that it needs. A coordinator may access its port, its peers and its directory. A worker may access the
 * coordinators, its inputs, the job's module and the directories that it writes to.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { JobError, type WorkerOptions } from "../../mapreduce/mod.ts";
import type { TlsOptions } from "../../mod.ts";
import { netPermission, type NodeSettings, toArguments } from "../process/node_settings.ts";
import { checkGrantable, runScript, threadSources } from "../scripts.ts";

/**
 * The default cluster name. It differs from the key/value store's default, so that the two kinds of cluster refuse each
 * other's connections.
 */
export const defaultMapReduceClusterName = "balsa-mapreduce";

/**
 * The exit code (EX_TEMPFAIL) of a worker process that cannot terminate the thread that runs the job's code, because
 * that code is blocking the thread. A new worker process is then started.
 */
export const exitStuck = 75;

/** The coordinators and how to connect to them. */
export interface ClusterSettings {
  /** The coordinators' addresses, `HOST:PORT`. */
  readonly servers: readonly string[];
  /** The cluster's name. */
  readonly clusterName: string;
  /** The TLS files, if the coordinators use TLS. */
  readonly tls?: TlsOptions | undefined;
}

/** Settings of a worker's process, which gets them as JSON. */
export type WorkerSettings =
  & ClusterSettings
  & Pick<WorkerOptions, "worker" | "job" | "exitWhenIdle" | "timeoutMs" | "bufferBytes">;

/** A worker's permissions. */
export interface WorkerAccess {
  /** Files and directories that the worker may read. */
  readonly read: readonly string[];
  /** Directories that the worker may write and read. */
  readonly write: readonly string[];
  /** Hosts that modules may be loaded from. */
  readonly importHosts: readonly string[];
}

/** The quantities that determine a worker's heap size. */
interface WorkerLoad {
  /** Size in bytes of the largest file that `map` receives as one string; 0 if the job maps lines. */
  readonly largestTextBytes: number;
  /** See `WorkerOptions.bufferBytes`. */
  readonly bufferBytes: number;
}

/**
 * A worker's base heap size, in MiB. This is enough for the code and for the read buffers that are needed to merge
 * intermediate files.
 */
const idleHeapMebibytes = 40;
/**
 * Size of V8's semi-space for short-lived objects, in MiB. V8's young generation takes three times this amount. With
 * V8's default size, a worker would use more memory than necessary. With only 8 MiB, a worker would be slower by a
 * sixth, because more objects would survive a garbage collection and have to be copied.
 */
const semiSpaceMebibytes = 16;

/**
 * Returns the size of V8's old space for long-lived objects, in MiB. V8 collects garbage lazily, so a worker's heap
 * grows to this size. The size should therefore be no larger than the load requires.
 */
export function heapMebibytesFor({ largestTextBytes, bufferBytes }: WorkerLoad): number {
  // Reserve four times the size of the largest file: a string with characters beyond Latin-1 takes two bytes per
  // character, and `map` may allocate as much again. Reserve twice the size of the buffer for map output: `bufferBytes`
  // is only an approximate limit, and does not include garbage.
  const loadMebibytes = (4 * largestTextBytes + 2 * bufferBytes) / 1024 / 1024;
  return idleHeapMebibytes + Math.ceil(loadMebibytes);
}

/** Returns the command line of a coordinator's process. */
export function coordinatorCommandLine(settings: NodeSettings): string[] {
  const directory = listed([settings.dataDir]);
  const permissions = [netPermission(settings), `--allow-read=${directory}`, `--allow-write=${directory}`];
  return runScript("coordinator_process", permissions, toArguments(settings));
}

/** Returns the command line of a worker's process. */
export function workerCommandLine(settings: WorkerSettings, access: WorkerAccess, heapMebibytes: number): string[] {
  const options = [
    `--v8-flags=--max-old-space-size=${heapMebibytes},--max-semi-space-size=${semiSpaceMebibytes}`,
    `--allow-net=${settings.servers.join(",")}`,
    readPermission(access, Object.values(settings.tls ?? {})),
    `--allow-write=${listed(access.write)}`,
  ];
  return runScript("worker_process", options, ["work", JSON.stringify(settings)], access.importHosts);
}

/**
 * Returns the command line of a process that only checks whether a module is a job. The process gets a worker's read
 * and import permissions.
 */
export function checkCommandLine(moduleUrl: string, access: WorkerAccess): string[] {
  return runScript("worker_process", [readPermission(access)], ["check", moduleUrl], access.importHosts);
}

function readPermission({ read, write }: WorkerAccess, others: readonly string[] = []): string {
  // A worker runs each job in a new thread, which needs permission to read Balsa's own source files.
  const own = threadSources.filter(({ protocol }) => protocol === "file:").map((url) => fileURLToPath(url));
  return `--allow-read=${listed([...read, ...write, ...own, ...others])}`;
}

/** Joins paths into a permission list. Throws {@link JobError} if a path contains a comma, which Deno cannot escape. */
function listed(paths: readonly string[]): string {
  checkGrantable(paths);
  const path = paths.find((path) => path.includes(","));
  if (path === undefined) return [...new Set(paths)].join(",");
  throw new JobError(
    `Cannot give a process access to ${path}: there is a comma in its name, and Deno's permission flags use commas to separate paths; ` +
      "rename it, or use another directory",
  );
}

/** What a job maps. The check of its module prints this last. */
export type MapUnit = "files" | "lines" | "independent lines";
