/**
 * The deliberate exceptions to the rules. A regression does not belong here, and an exception that no cell needs
 * fails.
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

/** What the order of a Clerk's calls on one key costs, since 0.16.0. Each of these cells passes without the order. */
const costsOfOrder: readonly Exception[] = [
  {
    cells: /^(?:pool|steady)\/(?:slow-disks|uneven-disks|distant|longer-route|narrow-peers|narrow-client|stall)\//,
    checks: /^release p99 put$/,
    factor: 1.65,
    reason: "The puts go to four keys, and each waits for the request in flight on its key.",
  },
  {
    cells: /^(?:pool|steady)\/stall\/(?:Shard)?Clerk\/1s$/,
    checks: /^(?:release|twin) failed$/,
    factor: 1.3,
    reason: "That wait counts towards a put's timeout.",
  },
  {
    cells: /^(?:import\/longer-route|large-values\/narrow-client)\/(?:Shard)?Clerk\//,
    checks: /^release p99 put$/,
    factor: 1.25,
    reason: "A put waits until the large put before it, on the same key, is acknowledged.",
  },
  {
    cells: /^import\/(?:slow-disks|uneven-disks)\/(?:Shard)?Clerk\//,
    checks: /^release p99 (?:get|increment)$/,
    factor: 4.8,
    reason: "The import takes more rounds of fsyncs, and a call of the other client waits for one of them.",
  },
  {
    cells: /^import\/(?:narrow-peers|reset)\/ShardClerk\//,
    checks: /^twin (?:p99 increment|bytes)$/,
    factor: 1.5,
    reason: "A ShardClerk is within the limits of the releases here, but with the order a Clerk is about 20 % better.",
  },
  {
    cells: /^mixed\/(?:distant|longer-route|preferred-leader)\/(?:Shard)?Clerk\//,
    checks: /^release p99 get$/,
    factor: 1.6,
    reason: "A get waits for the gets in flight on its key, which adds a round trip.",
  },
  {
    cells: /^large-results\/(?:slow-disks|uneven-disks|distant|longer-route|reset|preferred-leader)\/(?:Shard)?Clerk\//,
    checks: /^release p99 take$/,
    factor: 8,
    reason: "The 60 transactions have one key. They take several requests, and each waits for the one before it.",
  },
];

export const exceptions: readonly Exception[] = [
  {
    cells: /^jobs\//,
    checks: /^release bytes$/,
    factor: 1.4,
    reason: "Since 0.3.0, each attempt of an effect has a log entry, so that a cancelled effect cannot start. " +
      "Since 0.12.0, a quiet leader announces each of these small commits with a heartbeat.",
  },
  {
    cells: /^jobs\/(?:slow-disks|uneven-disks|distant|longer-route)\//,
    checks: /^release p99 effect$/,
    factor: 2,
    reason: "An effect waits until that entry is committed.",
  },
  {
    cells: /^ttls\/(?:slow-disks|uneven-disks|distant|longer-route|preferred-leader)\//,
    checks: /^twin p99 put$/,
    factor: 2.4,
    reason: "A session moves with its shard, so the first write to each shard waits for a commit that opens one.",
  },
  {
    cells: /^import\/(?:slow-disks|uneven-disks)\//,
    checks: /^release p99 put$/,
    factor: 3.2,
    reason: "Since 0.3.0, a burst above the initial window of 1 MiB needs a second round of fsyncs. With a larger " +
      "window, the same burst on a narrow link makes other clients' calls time out. The order adds further rounds.",
  },
  {
    cells: /^leases\//,
    checks: /^twin bytes$/,
    factor: 1.16,
    reason: "The renewals of a Clerk's leases share a batch, whereas each shard needs its own.",
  },
  {
    cells: /^pool\/reset\/ShardClerk\//,
    checks: /^release p99 put$/,
    factor: 1.25,
    reason: "Like a Clerk, an idle ShardClerk forgets a leader whose connection has closed. That costs a redirect " +
      "after a reset, but avoids waiting at a node that has just restarted.",
  },
  {
    cells: /^mixed\/narrow-client\//,
    checks: /^twin p99 put$/,
    factor: 1.5,
    reason:
      "A session sends a turn's writes before its reads, but shards send in the order of their calls. So the put " +
      "follows 30 kB of reads on the uplink, as it did with both clients in all releases.",
  },
  {
    cells: /^watches\/silent-leader\//,
    checks: /^twin p99 event$/,
    factor: 55,
    reason: "A ShardClerk polls the leader, so all four watches have one event that is a second late, as in earlier " +
      "releases. Of the Clerks' watches only one does, which their p99 of 1 ms omits.",
  },
  {
    cells: /^ttls\/uneven-disks\//,
    checks: /^twin p99 expired$/,
    factor: 5,
    reason: "A read waits while the leader's own disk lacks a committed entry, and each shard's session adds an " +
      "entry. Depending on the seed, p99 is 88 to 186 ms, and a Clerk's as low as 6 ms, as with 0.2.0.",
  },
  {
    cells: /^ttls\//,
    checks: /^twin bytes$/,
    factor: 1.15,
    reason: "Opening a session in each shard takes log entries.",
  },
  {
    cells: /^(?:import|watches)\/preferred-leader\//,
    checks: /^(?:recovery p99 get|(?:recovery|release) p99 event)$/,
    factor: 5,
    reason: "Followers serve reads and watches, so a client that does not write stays with the former leader, which " +
      "is 80 ms from the new one.",
  },
  {
    cells: /^(?:steady|import|jobs)\/preferred-leader\//,
    checks: /^release p99 \w+$/,
    factor: 2.2,
    reason: "A call that meets the transfer waits up to two more round trips. The releases make no transfer.",
  },
  {
    cells: /^large-values\/rolling-restart\/(?:Clerk|connect)\//,
    checks: /^release bytes$/,
    factor: 1.35,
    reason:
      "A leader that stops first asks who can serve, so its transfer meets the only upload, which is sent again. " +
      "0.4.0 does the same if it is stopped 2 ms later.",
  },
  {
    cells: /^import\/longer-route\/connect\//,
    checks: /^release p99 get$/,
    factor: 1.65,
    reason: "Since 0.8.0, the import ends sooner, and one get meets its last commits. It takes two round trips, as " +
      "it does if the route is long from the start.",
  },
  {
    cells: /^sequential\/distant-tls\/ShardClerk\/1s$/,
    checks: /^twin (?:failed|bytes)$/,
    factor: 2,
    reason: "As with the best release, two calls time out in the outage of 2 s. A Clerk's second ends just in time.",
  },
  {
    cells: /^(?:many-clients\/(?:slow-disks|stall)|watches\/preferred-leader)\/ShardClerk\//,
    checks: /^release bytes$/,
    factor: 1.15,
    reason: "Since 0.12.0, a quiet leader announces each commit with a heartbeat. That adds up to 16 % here.",
  },
  {
    cells: /^(?:pool\/longer-route\/Clerk|ttls\/slow-disks\/(?:Clerk|HTTP))\//,
    checks: /^release p99 put$/,
    factor: 2.4,
    reason: "The p99 is one call, which takes one round of 150 ms or several, depending on --shift. The releases " +
      "were recorded with the former.",
  },
  {
    cells: /^import\/narrow-peers\/ShardClerk\/default$/,
    checks: /^(?:release|twin) p99 get$/,
    factor: 1.4,
    reason: "The p99 is one call, which is up to 33 ms slower on some schedules.",
  },
  {
    cells: /^import\/uneven-disks\/connect\/default$/,
    checks: /^release p99 (?:get|increment)$/,
    factor: 1.3,
    reason: "The p99 is one call, which depends on --shift. On some schedules, 0.12.0 exceeds the limit too.",
  },
  {
    cells: /^large-values\/distant\/ShardClerk\//,
    checks: /^release p99 upload$/,
    factor: 1.1,
    reason: "Heartbeats release the paced parts of the only upload, so it takes up to 301 ms, depending on when it " +
      "starts. 0.12.0 has the same range, and was recorded at 230 ms.",
  },
  ...costsOfOrder,
];
