/**
 * Random loads of several megabytes on slow disks. All use the default timeout.
 *
 * @module
 */
import { SeededRandom } from "../../../../../raft/testing/mod.ts";

/** How long an fsync takes. */
export type Disks =
  | { readonly kind: "steady"; readonly ms: number }
  /** From 5 ms to `ms`. */
  | { readonly kind: "uneven"; readonly ms: number }
  /** Quick, except during one second in three. */
  | { readonly kind: "bursty"; readonly ms: number }
  /** `ms`, plus the time for the bytes since the last fsync. */
  | { readonly kind: "throttled"; readonly ms: number; readonly bytesPerMs: number };

/** Each worker makes its puts one after the other. The workers start at random times within `spreadMs`. */
export interface Cell {
  readonly seed: string;
  readonly workers: number;
  readonly putsPerWorker: number;
  readonly spreadMs: number;
  readonly clients: number;
  readonly valueBytes: number;
  readonly disks: Disks;
  /** Whether the leader's own disk stays quick. */
  readonly sparesLeader: boolean;
  /** The bandwidth between the nodes, in bytes per second. */
  readonly peerLink: number;
}

/** A cell puts at most this many bytes, so that it is cheap to simulate. */
const maxBytes = 16_000_000;

/** Returns the cell of a seed: a burst, a pool of workers, or calls that arrive at random. */
export function cellOf(seed: string): Cell {
  const random = new SeededRandom(seed);
  const pick = <T>(...choices: T[]): T => random.pick(choices);
  const between = (min: number, max: number): number => Math.round(min * (max / min) ** random.next());
  const valueBytes = pick(20_000, 50_000, 200_000);
  const puts = Math.round(between(maxBytes / 4, maxBytes) / valueBytes);
  const load = pick(
    { workers: puts, putsPerWorker: 1, spreadMs: 0 },
    { workers: Math.ceil(puts / 4), putsPerWorker: 4, spreadMs: 0 },
    { workers: puts, putsPerWorker: 1, spreadMs: 12_000 },
  );
  const disks = pick<Disks>(
    { kind: "steady", ms: between(500, 2_000) },
    { kind: "uneven", ms: between(500, 2_000) },
    { kind: "bursty", ms: between(500, 2_000) },
    { kind: "throttled", ms: between(100, 1_000), bytesPerMs: between(4_000, 40_000) },
  );
  return {
    seed,
    ...load,
    clients: pick(1, 1, 4, 16),
    valueBytes,
    disks,
    sparesLeader: pick(false, false, true),
    peerLink: pick(Infinity, Infinity, between(1_500_000, 10_000_000)),
  };
}
