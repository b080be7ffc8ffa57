/**
 * Measures the processor time of this thread, to tell linear from quadratic work. Unlike elapsed time, it does not grow
 * when the machine is busy.
 *
 * @module
 */
import process from "node:process";

/** Runs `work`, and returns the processor time that it used, in milliseconds. */
export function cpuMsOf(work: () => void): number {
  const before = process.threadCpuUsage();
  work();
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / 1000;
}
