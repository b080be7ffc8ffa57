/**
 * Reports the exit of a worker's process to the coordinators.
 *
 * @module
 */
import { CoordinatorClient } from "../../mapreduce/mod.ts";
import { describeExit } from "./local_processes.ts";
import type { ClusterSettings } from "./settings.ts";

/** How V8 ends a process whose heap is full: SIGILL, SIGTRAP or SIGABRT, and STATUS_BREAKPOINT on Windows. */
const fullHeapCodes: readonly number[] = [132, 133, 134, 0x8000_0003, 0x8000_0003 | 0];

/** A worker whose process has exited. */
interface LostWorker {
  readonly worker: string;
  readonly code: number;
  readonly heapMebibytes: number;
}

/** Describes the exit, and what to do about a full heap. */
export function describeLoss({ code, heapMebibytes }: LostWorker): string {
  if (!fullHeapCodes.includes(code)) return describeExit(code);
  return `its worker's process crashed with code ${code}, most likely because it ran out of memory in its heap of ` +
    `${heapMebibytes} MiB; loop over the values instead of collecting them, or give more, such as --heap ${
      4 * heapMebibytes
    }MiB`;
}

/**
 * Releases the worker's task. A full heap counts as a failure of the task, which is retried less often than a lost
 * one, because the next worker has the same heap.
 */
export async function reportLoss(cluster: ClusterSettings, lost: LostWorker): Promise<void> {
  const { worker, code } = lost;
  const message = describeLoss(lost);
  await using client = new CoordinatorClient(cluster.servers, { ...cluster, timeoutMs: 2000 });
  try {
    const jobs = fullHeapCodes.includes(code) ? (await client.status()).jobs : [];
    for (const { job, running } of jobs) {
      const attempt = running.find((task) => task.worker === worker);
      if (attempt !== undefined) await client.command({ kind: "fail", id: { job, ...attempt }, message });
    }
    await client.command({ kind: "gone", worker, message });
  } catch {
    // The coordinators may have exited. Otherwise the task's lease expires.
  }
}
