/**
 * What the scenario "stops" must reach, on a plain and on a sharded store.
 *
 * @module
 */

/** The situations, as named in reports. */
export const stopSituations = [
  "one instance closed",
  "some instances closed",
  "all instances closed",
  "leader killed during a close",
  "majority killed during a close",
  "attempt completed during a close",
  "attempt completed after a failover in a close",
  "attempt handed back by a close",
  "attempt lost in a kill or an outage",
  "request answered during a close",
  "elected work returned during a close",
  "elected leader resigned during a close",
  "elected work outlived a close",
  "work under a lock outlived a close",
] as const;

/** Only an embedded voter can reach these. */
export const voterSituations = [
  "voter stayed for another instance's job",
  "voter without a queue stayed for another instance",
  "voter without a queue stayed beside an older one",
  "idle voter left its busy peers",
] as const;
