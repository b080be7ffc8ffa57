/// <reference lib="deno.worker" />
/**
 * A worker thread that sends a stale read to one server every two milliseconds, and reports the latencies.
 *
 * @module
 */
import { Clerk } from "../../kv/client/clerk.ts";

/** The results of a probe. */
export interface ProbeStatistics {
  /** The number of replies. */
  readonly count: number;
  /** Median, 99th percentile and maximum latency, in milliseconds. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

async function probe(address: string, seconds: number): Promise<ProbeStatistics> {
  await using clerk = new Clerk([address], { timeoutMs: Infinity });
  await clerk.get("warm", { consistency: "stale" });
  const durations: number[] = [];
  const endMs = performance.now() + 1000 * seconds;
  while (performance.now() < endMs) {
    const startMs = performance.now();
    await clerk.get("warm", { consistency: "stale" });
    durations.push(performance.now() - startMs);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  durations.sort((a, b) => a - b);
  const at = (share: number): number =>
    durations[Math.min(durations.length - 1, Math.floor(durations.length * share))] ?? NaN;
  return { count: durations.length, p50Ms: at(0.5), p99Ms: at(0.99), maxMs: at(1) };
}

self.addEventListener("message", (event) => {
  if (!(event instanceof MessageEvent)) return;
  const { address, seconds } = event.data;
  void probe(String(address), Number(seconds)).then((statistics) => self.postMessage(statistics));
});
