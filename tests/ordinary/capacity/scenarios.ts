/**
 * Loads at the edge of a cluster's capacity, and beyond it. Each is sized for one bottleneck, so unlike a workload, it
 * does not meet every condition.
 *
 * @module
 */

/** An open loop of puts, and what limits it. */
export interface Scenario {
  readonly clients: number;
  readonly valueBytes: number;
  readonly putsPerSecond: number;
  readonly timeoutMs: number;
  /** The bandwidth between the nodes, and from each client to them, in bytes per second. */
  readonly peerLink?: number;
  readonly uplink?: number;
  readonly peerRoundTripMs?: number;
  readonly clientRoundTripMs?: number;
  readonly fsync?: { readonly minMs: number; readonly maxMs: number };
  /** The processor time for a unit of work. */
  readonly unitMs?: number;
  /** The disks first stall for this long. */
  readonly stallMs?: number;
  /** Another client puts this many values of 100 kB at once, with a timeout of 10 s. */
  readonly imported?: number;
}

const exactly = (ms: number) => ({ minMs: ms, maxMs: ms });
const light = { clients: 1, valueBytes: 8_000, putsPerSecond: 40, timeoutMs: 1_000 };
const bystander = { ...light, valueBytes: 100, putsPerSecond: 10, peerLink: 2_000_000 };

/** These fit the cluster and their timeouts, but only just. */
export const nearCapacity: Record<string, Scenario> = {
  "fsync-150": { clients: 1, valueBytes: 64_000, putsPerSecond: 60, timeoutMs: 2_000, fsync: exactly(150) },
  "fsync-300": { ...light, fsync: exactly(300) },
  "fsync-400": { clients: 1, valueBytes: 40_000, putsPerSecond: 30, timeoutMs: 10_000, fsync: exactly(400) },
  "distant-client": { ...light, clientRoundTripMs: 600 },
  "import-8s": { ...bystander, imported: 160 },
  "import-9s": { ...bystander, imported: 180 },
};

function fillingLinks(clients: number, valueBytes: number, peerLink: number): Scenario {
  return { clients, valueBytes, peerLink, putsPerSecond: peerLink / valueBytes, timeoutMs: 1_000 };
}

/** These use all of the capacity. Their cells offer a multiple of it. */
export const atCapacity: Record<string, Scenario> = {
  "few-clients": fillingLinks(3, 8_000, 1_000_000),
  "many-clients": fillingLinks(32, 8_000, 2_000_000),
  "slow-disks": { ...fillingLinks(8, 16_000, 3_000_000), fsync: { minMs: 30, maxMs: 90 } },
  // The rate is that of 128 workers in a closed loop. Larger batches can exceed it.
  "slow-processor": { clients: 32, valueBytes: 2_000, putsPerSecond: 250, timeoutMs: 1_000, unitMs: 0.4 },
  "narrow-client": { clients: 1, valueBytes: 15_000, putsPerSecond: 100, timeoutMs: 1_000, uplink: 1_500_000 },
  "distant": { ...fillingLinks(8, 24_000, 2_000_000), peerRoundTripMs: 100, timeoutMs: 2_000 },
  "narrow-peers": fillingLinks(16, 4_000, 400_000),
  "stall": { ...fillingLinks(16, 16_000, 2_000_000), stallMs: 800 },
  "long-timeout": { ...fillingLinks(4, 20_000, 400_000), timeoutMs: 10_000 },
};
