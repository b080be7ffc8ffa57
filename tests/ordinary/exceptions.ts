/**
 * The deliberate exceptions to the rules. A regression does not belong here.
 *
 * @module
 */

export interface Exception {
  readonly cells: RegExp;
  readonly checks: RegExp;
  /** The factor by which these checks may exceed their limits. */
  readonly factor: number;
  readonly reason: string;
}

export const exceptions: readonly Exception[] = [
  {
    cells: /^jobs\//,
    checks: /^release bytes$/,
    factor: 1.15,
    reason: "Since 0.3.0, each attempt of an effect has a log entry, so that a cancelled effect cannot start.",
  },
  {
    cells: /^jobs\/(?:slow-disks|uneven-disks|distant|longer-route)\//,
    checks: /^release p99 effect$/,
    factor: 2,
    reason: "An effect waits until that entry is committed.",
  },
  {
    cells: /^ttls\/(?:slow-disks|uneven-disks|distant|longer-route)\//,
    checks: /^twin p99 put$/,
    factor: 2.4,
    reason: "A session moves with its shard, so the first write to each shard waits for a commit that opens one.",
  },
  {
    cells: /^import\/(?:slow-disks|uneven-disks)\//,
    checks: /^release p99 put$/,
    factor: 1.8,
    reason: "Since 0.3.0, a burst above the initial window of 1 MiB needs a second round of fsyncs. With a larger " +
      "window, the same burst on a narrow link makes other clients' calls time out.",
  },
  {
    cells: /^import\/narrow-peers\/HTTP\//,
    checks: /^release p99 get$/,
    factor: 1.1,
    reason: "The slowest read depends on the schedule: the cell passes with --shift 1.",
  },
  { cells: /^ttls\//, checks: /^twin bytes$/, factor: 1.15, reason: "Opening those sessions takes log entries." },
];
