/**
 * Counters for the events of a run. There is one counter for each kind of injected fault, and one for each rare event
 * that the simulation is meant to exercise. The swarm (the runs of many seeds) fails if any counter is still zero after
 * all its runs.
 *
 * @module
 */
import { collectionSituations, rareCollectionSituations } from "../collections/situations.ts";
import { liveSituations } from "../live/situations.ts";
import { nonVoterEvents } from "../non_voters/operator.ts";
import { stopSituations, voterSituations } from "../queues/stops/situations.ts";

/** Faults, as named in reports. */
export const faultNames = [
  "frames lost",
  "frames delayed",
  "frames duplicated",
  "frames corrupted",
  "connections cut within a frame",
  "frames blocked by a partition",
  "connections reset",
  "node cut off",
  "node cut off from its peers only",
  "partition into groups",
  "link cut one way",
  "links cut partially",
  "links cut in a healthy cluster",
  "links flapping",
  "links flapping in a healthy cluster",
  "node down for a long time",
  "leader cut off during a membership change",
  "membership change in a minority partition",
  "leader deposed without noticing",
  "follower left with a deposed leader",
  "TimeoutNow delayed",
  "candidate muted",
  "all connected followers restarted",
  "leader muted",
  "snapshot overlapping a stale tail",
  "process killed",
  "power lost",
  "whole cluster without power",
  "crash at an I/O",
  "crash, then power lost during the restart",
  "crash at a new segment",
  "crash at a step of the core",
  "process paused",
  "event loop starved",
  "clock at a wrong rate",
  "wall clock jump",
  "whole cluster suspended",
  "client killed",
  "disk in slow phase",
  "disk in stalling phase",
  "fsync failed",
  "write failed",
  "disk full",
  "disk out of space for a while",
  "disk lost",
  "old directory copy restored",
  "second process under one name",
  "wrong address in --peers",
  "new node forgotten",
  "member added",
  "member removed",
  "member moved",
  ...nonVoterEvents,
  "node started at another address",
  "bootstrap disturbed",
  "cluster grown from one node",
  "first node restarted with its defaults",
  "node upgraded",
  "old cluster migrated",
  "node downgraded",
  "program edited",
  "job crashed its node",
  "cluster recovered from a directory",
  "cluster recovered twice",
  "cluster recovered beside a living majority",
  "former node started beside the new cluster",
  "backup restored beside the former cluster",
  "backup of an earlier generation restored",
  "disk lost after all others have moved",
  "two clusters that cannot reach each other",
  "outdated copy recovered",
  "outdated copy adopted",
  "non-voter's copy recovered",
  "quota filled",
  "idempotency records filled",
  "snapshot loaded slowly",
  "node cut off from the controller",
  "node returned while the controller was down",
  "handle closed or aborted",
  "state file lost its tail",
  "state file replaced by an old copy",
  "state file replaced by a foreign one",
  "state file from before a rollback",
] as const;

/** Rare events, as named in reports. */
export const rareNames = [
  "leader elected",
  "leader crashed",
  "split vote",
  "candidate refused by pre-vote",
  "leader stepped down for lack of a quorum",
  "snapshot taken",
  "snapshot installed",
  "snapshot chunk sent again",
  "snapshot in several chunks",
  "pinned entries read from disk",
  "start from a snapshot",
  "start from several segments",
  "unsynced write torn by a power cut",
  "unsynced write lost by a power cut",
  "vote lost by a crash",
  "log truncated by a conflict",
  "follower notified of its acknowledged index",
  "configuration entry truncated",
  "entry of an earlier term committed",
  "reads refused on stepping down",
  "read answered by lease",
  "direct read on a sole voter",
  "direct read by lease",
  "lease read fell back after lease expiry",
  "repeated write answered from the session table",
  "writes executed by one command",
  "session expired",
  "write of unknown outcome",
  "put of a wrong version refused",
  "sessionless put of unknown outcome",
  "transaction whose comparisons did not hold",
  "transaction refused for one of its writes",
  "lock lost by its holder",
  "lease lost by its holder",
  "lease found expired",
  "key deleted with its lease",
  "call refused for its token",
  "backup compared with the model",
  "key expired",
  "keyed write retried",
  "watch resumed",
  "watch received a snapshot",
  "watch from a compacted index",
  "write refused for its fencing token",
  "lock passed on by a release",
  "lock passed on after its holder expired",
  "expired lock waiter skipped",
  "lock waiter left the queue",
  "job taken from a dead worker",
  "job handed back",
  "job postponed",
  "job failed by its handler",
  "failure committed with writes",
  "job added by a completion",
  "job run by an earlier release",
  ...stopSituations,
  ...voterSituations,
  ...collectionSituations,
  ...rareCollectionSituations,
  "shard moved during a build",
  ...liveSituations,
  "leadership transferred",
  "joint configuration committed",
  "new configuration committed",
  "snapshot taken in a joint configuration",
  "leader left the configuration",
  "node stopped by a failing disk",
  "restart of the whole cluster",
  "cluster replaced under its clients",
  "write after healing with a minority down",
  "write without any non-voter",
  "watch and reads served by a non-voter",
  "backlogs drained under load",
  "follower caught up under load",
  "run between distant nodes",
  "cluster healed on slow disks",
  "state loaded in several chunks",
  "command call failed as notDone",
  "state migrated",
  "leader with a program that cannot serve",
  "effect repeated",
  "replica divergence detected",
  "node rejoined with an empty directory",
  "newest operation used",
  "newest operation refused",
  "apply awaited",
  "query awaited",
  "snapshot awaited",
  "full batch committed",
  "lag of slow followers checked",
  "evicted entry applied",
  "command forwarded",
  "command forwarded by a non-voter",
  "command refused as overloaded",
  "state resumed from its file",
  "state file rebuilt",
  "deleted file written back",
  "unfinished snapshot deleted",
  "spare refused for lack of space",
  "state salvaged from a spare",
  "burst of calls in order",
  "call of a burst refused as overloaded",
] as const;

/** The name of a fault. */
export type FaultName = typeof faultNames[number];
/** The name of a rare event. */
export type RareName = typeof rareNames[number];
/** Any counter's name. */
export type CounterName = FaultName | RareName;

/** Counts by name. Every counter starts at zero. */
export class Counters {
  readonly #counts: Map<CounterName, number> = new Map(
    [...faultNames, ...rareNames].map((name) => [name, 0]),
  );

  /** Counts one or more occurrences of an event. */
  add(name: CounterName, times = 1): void {
    this.#counts.set(name, this.of(name) + times);
  }

  /** The current value of a counter. */
  of(name: CounterName): number {
    return this.#counts.get(name) ?? 0;
  }

  /** Adds the counts of another run; unknown names are ignored. */
  addAll(counts: Readonly<Record<string, number>>): void {
    for (const name of this.#counts.keys()) this.add(name, counts[name] ?? 0);
  }

  /** The counts as a plain object, in the order of the lists. */
  toRecord(): Record<string, number> {
    return Object.fromEntries(this.#counts);
  }
}
