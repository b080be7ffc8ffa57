/**
 * Measures the peak resident memory of processes.
 *
 * @module
 */

/** The limit on a worker's resident memory, for any job: a quarter of a GiB. */
export const workerMemoryLimitBytes = 256 * 1024 * 1024;

export class PeakMemory {
  /** The largest resident memory of a process so far, in bytes; 0 if the system does not report memory use. */
  bytes = 0;

  /**
   * Samples the memory of the processes. The operating system tracks each process's peak, so a few calls are enough.
   */
  sample(pids: readonly number[]): void {
    for (const pid of pids) this.bytes = Math.max(this.bytes, peakMemory(pid));
  }
}

function peakMemory(pid: number): number {
  try {
    const [, kilobytes = "0"] = /VmHWM:\s+(\d+) kB/.exec(Deno.readTextFileSync(`/proc/${pid}/status`)) ?? [];
    return 1024 * Number(kilobytes);
  } catch {
    return 0; // The process has exited.
  }
}
