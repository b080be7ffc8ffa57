/**
 * The running ticks of a schedule. No other instance runs a claimed tick, so a graceful close waits for it. But a tick
 * may itself await that close, and then each would wait for the other. The async context tells who called the close.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import type { Lifetime } from "../lifetime.ts";

interface Tick {
  readonly lifetime: Lifetime;
  /** Stops {@link lifetime} from counting it; null once it has been called. */
  end: (() => void) | null;
}

/** It is created on first use, because a web page has no async context. */
let currentTick: AsyncLocalStorage<Tick> | undefined;
let runningTicks = 0;

/** Runs `job` as a tick of a client. */
export async function runTick(lifetime: Lifetime, job: () => unknown): Promise<void> {
  currentTick ??= new AsyncLocalStorage();
  const tick: Tick = { lifetime, end: lifetime.beginTick() };
  runningTicks++;
  try {
    await currentTick.run(tick, job);
  } finally {
    release(tick);
    runningTicks--;
    // On Node 22, an enabled storage slows every promise of the process.
    if (runningTicks === 0) currentTick.disable();
  }
}

/** Call it when a program calls a close of `clients`. If the caller is a tick of theirs, no close waits for it. */
export function releaseCallingTick(clients: () => readonly { readonly lifetime: Lifetime }[]): void {
  const tick = currentTick?.getStore();
  if (tick === undefined) return;
  if (clients().some(({ lifetime }) => lifetime === tick.lifetime)) release(tick);
}

function release(tick: Tick): void {
  tick.end?.();
  tick.end = null;
}
