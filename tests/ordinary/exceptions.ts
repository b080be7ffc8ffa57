/**
 * The deliberate exceptions to the rules `twin` and `recovery`. The other rules have none, so an excepted cell is still
 * held to its baseline. An exception that no cell needs fails.
 *
 * @module
 */
import { type Cell, cells, nameOf } from "./cells.ts";

export interface Exception {
  readonly cells: RegExp;
  readonly checks: RegExp;
  /** The factor by which these checks may exceed their limits. */
  readonly factor: number;
  readonly reason: string;
}

/** Returns the cells to which an exception applies. */
export function cellsWith(exception: Exception): Cell[] {
  return cells.filter((cell) => exception.cells.test(nameOf(cell)));
}

export const exceptions: readonly Exception[] = [
  {
    cells: /^(?:pool|steady)\/stall\/(?:Shard)?Clerk\/1s$/,
    checks: /^twin failed$/,
    factor: 1.3,
    reason: "A put waits for the request in flight on its key, and that wait counts towards its timeout.",
  },
  {
    cells: /^import\/(?:narrow-peers|reset)\/ShardClerk\//,
    checks: /^twin (?:p99 increment|bytes)$/,
    factor: 1.5,
    reason: "The order of calls on one key makes a Clerk about 20 % better here, but not a ShardClerk.",
  },
  {
    cells: /^ttls\/(?:slow-disks|uneven-disks|distant|longer-route|preferred-leader)\//,
    checks: /^twin p99 put$/,
    factor: 2.4,
    reason: "A session moves with its shard, so the first write to each shard waits for a commit that opens one.",
  },
  {
    cells: /^leases\//,
    checks: /^twin bytes$/,
    factor: 1.16,
    reason: "The renewals of a Clerk's leases share a batch, whereas each shard needs its own.",
  },
  {
    cells: /^mixed\/narrow-client\//,
    checks: /^twin p99 put$/,
    factor: 1.5,
    reason:
      "A session sends a turn's writes before its reads, but shards send in the order of their calls. So the put " +
      "follows 30 kB of reads on the uplink.",
  },
  {
    cells: /^watches\/silent-leader\//,
    checks: /^twin p99 event$/,
    factor: 55,
    reason: "A ShardClerk polls the leader, so all four watches have one event that is a second late. " +
      "Of the Clerks' watches only one does, which their p99 of 1 ms omits.",
  },
  {
    cells: /^ttls\/uneven-disks\//,
    checks: /^twin p99 expired$/,
    factor: 5,
    reason: "A read waits while the leader's own disk lacks a committed entry, and each shard's session adds an " +
      "entry. Depending on the seed, p99 is 88 to 186 ms, and a Clerk's as low as 6 ms.",
  },
  {
    cells: /^ttls\//,
    checks: /^twin bytes$/,
    factor: 1.15,
    reason: "Opening a session in each shard takes log entries.",
  },
  {
    cells: /^(?:import|watches)\/preferred-leader\//,
    checks: /^recovery p99 (?:get|event)$/,
    factor: 5,
    reason: "Followers serve reads and watches, so a client that does not write stays with the former leader, which " +
      "is 80 ms from the new one.",
  },
  {
    cells: /^sequential\/distant-tls\/ShardClerk\/1s$/,
    checks: /^twin (?:failed|bytes)$/,
    factor: 2,
    reason: "Two calls time out in the outage of 2 s. A Clerk's second ends just in time.",
  },
];
