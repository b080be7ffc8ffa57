/**
 * Another client of the cluster, with default options: it writes a small value again and again, and holds a lock.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../mod.ts";
import type { App } from "./program.ts";
import { type Access, clerkOf } from "./target.ts";

const writeIntervalMs = 20;

/** What the bystander has noticed. */
export interface Disturbance {
  readonly failedCalls: number;
  /** The duration of its slowest write. */
  readonly pauseMs: number;
  /** `replicate()` has no locks. Only a trial that outlasts the lease of 10 s depends on renewals. */
  readonly lock: "kept" | "lost" | "none";
}

/** Runs the bystander for as long as `work` takes. */
export async function disturbanceBy(access: Access, work: () => Promise<void>): Promise<Disturbance> {
  if (access.layer === "replicate") {
    await using app = connect<App>(access.servers);
    return { ...await writeDuring(work, () => app.call.tick()), lock: "none" };
  }
  await using clerk = clerkOf(access);
  const lock = await clerk.lock("bystander", { timeoutMs: 30_000 });
  const writes = await writeDuring(work, () => clerk.put("bystander", "small"));
  const isKept = lock.isHeld && await lock.release().catch(() => false);
  return { ...writes, lock: isKept ? "kept" : "lost" };
}

async function writeDuring(work: () => Promise<void>, write: () => Promise<unknown>) {
  // The first write also connects and opens a session.
  await write();
  let isWorking = true;
  let failedCalls = 0;
  let pauseMs = 0;
  const keepWriting = async (): Promise<void> => {
    while (isWorking) {
      const startMs = performance.now();
      await write().catch(() => failedCalls++);
      pauseMs = Math.max(pauseMs, performance.now() - startMs);
      await sleep(writeIntervalMs);
    }
  };
  await Promise.all([keepWriting(), work().finally(() => isWorking = false)]);
  return { failedCalls, pauseMs };
}
