/**
 * The scenarios. All features together have far too many states, so each scenario combines those that bear on one part
 * of Raft. The gate runs these bounds, and `test:weekly` the larger ones. `../coverage.md` has the numbers of states.
 *
 * Reads and duplicates do not go together: each copy of a request for a read index may start a new round of heartbeats,
 * so the states would never end.
 *
 * @module
 */
import type { Scenario } from "./explore.ts";
import { evidenceOf } from "./situations.ts";

/** A scenario, and how its larger form differs. `mustReach` leaves out what {@link evidenceOf} adds. */
interface Definition extends Scenario {
  readonly larger: Partial<Scenario>;
}

const definitions = {
  "votes": {
    voters: "abc",
    terms: 1,
    maxIndex: 2,
    inFlight: 1,
    features: ["crashes", "slow disks", "duplicates", "repeated vote requests"],
    larger: { inFlight: 2 },
    mustReach: [
      "a leader is elected",
      "a vote is refused",
      "a voter is asked again for a vote that it has cast",
      "a crash loses a vote",
      "a restarted node remembers its vote",
      "a crash loses entries",
    ],
  },
  // Figure 8 takes three terms.
  "logs": {
    voters: "abc",
    terms: 3,
    maxIndex: 2,
    inFlight: 1,
    features: ["stepping down"],
    larger: { features: ["stepping down", "crashes"] },
    mustReach: [
      "a leader hears from its successor",
      "a message of an earlier term arrives",
      "a follower rejects entries",
      "a log is truncated",
      "a second leader commits",
      "a majority has an entry of an earlier term, and the leader does not commit it",
    ],
  },
  "proposals": {
    voters: "abc",
    terms: 2,
    maxIndex: 3,
    inFlight: 1,
    features: ["proposals", "batches", "duplicates"],
    larger: { features: ["proposals", "batches", "duplicates", "crashes"] },
    mustReach: ["a log is truncated", "a second leader commits"],
  },
  // One message can overtake another only if both are in flight.
  "reordering": {
    voters: "abc",
    terms: 1,
    maxIndex: 3,
    inFlight: 2,
    features: ["proposals", "duplicates"],
    larger: { features: ["proposals", "duplicates", "crashes"] },
    mustReach: ["an entry arrives after a later one of the same leader", "a follower rejects entries"],
  },
  // Leader Completeness is checked on the disks, so it finds an early acknowledgement without a crash.
  "disks": {
    voters: "abc",
    terms: 2,
    maxIndex: 2,
    inFlight: 1,
    features: ["slow disks"],
    larger: { features: ["slow disks", "crashes"] },
    mustReach: [
      "entries are replaced while they are being written",
      "a second leader commits",
    ],
  },
  "reads": {
    voters: "abc",
    terms: 2,
    maxIndex: 2,
    inFlight: 1,
    features: ["reads"],
    larger: { inFlight: 2 },
    mustReach: [
      "a follower serves a read",
      "a second leader serves a read",
      "a deposed leader refuses a read",
    ],
  },
  "snapshots": {
    voters: "abc",
    terms: 2,
    maxIndex: 2,
    inFlight: 1,
    features: ["snapshots"],
    larger: { features: ["snapshots", "crashes"] },
    mustReach: [
      "a snapshot replaces a conflicting log",
      "a snapshot is stored after its term has ended",
    ],
  },
  // A snapshot does not wait for the log's writes, so either may reach the disk first.
  "installs": {
    voters: "abc",
    terms: 1,
    maxIndex: 2,
    inFlight: 1,
    features: ["snapshots", "slow disks", "crashes"],
    larger: {
      terms: 2,
      features: ["snapshots", "slow disks"],
      mustReach: ["a snapshot is installed during a write", "a snapshot replaces a conflicting log"],
    },
    mustReach: [
      "a snapshot is installed during a write",
      "a node restarts with a snapshot of a term that it has not stored",
    ],
  },
  "grow": {
    voters: "a",
    changes: ["abc"],
    terms: 2,
    maxIndex: 4,
    inFlight: 1,
    features: ["stepping down"],
    larger: { features: ["stepping down", "repeated vote requests", "reads"] },
    mustReach: [
      "a change of voters is committed",
      "a leader is elected in a joint configuration",
      "a former learner is elected",
    ],
  },
  "catch-up": {
    voters: "a",
    changes: ["abc"],
    terms: 1,
    maxIndex: 4,
    inFlight: 1,
    features: ["snapshots"],
    larger: { features: ["snapshots", "crashes"] },
    mustReach: ["a snapshot brings a new configuration", "a change of voters is committed"],
  },
  "shrink": {
    voters: "abc",
    changes: ["a"],
    terms: 2,
    maxIndex: 4,
    inFlight: 1,
    features: [],
    larger: { features: ["crashes", "repeated vote requests"] },
    mustReach: [
      "a change of voters is committed",
      "a leader is elected in a joint configuration",
      "a configuration is truncated",
      "a removed leader steps down",
    ],
  },
  // A joint election needs all three votes here. With one message in flight, that takes a repeated request.
  "replace": {
    voters: "ab",
    changes: ["c"],
    terms: 2,
    maxIndex: 4,
    inFlight: 1,
    features: ["repeated vote requests", "reads"],
    larger: { maxIndex: 5, features: ["repeated vote requests", "reads", "stepping down"] },
    mustReach: [
      "a change of voters is committed",
      "a leader is elected in a joint configuration",
      "a former learner is elected",
      "a removed leader steps down",
      "a follower serves a read",
    ],
  },
  "transfer": {
    voters: "abc",
    terms: 2,
    maxIndex: 2,
    inFlight: 1,
    features: ["transfers"],
    larger: { maxIndex: 3, features: ["transfers", "proposals"] },
    mustReach: [
      "a leader votes for its successor",
      "a transfer is abandoned after its TimeoutNow",
    ],
  },
  "non-voters": {
    voters: "a",
    terms: 1,
    maxIndex: 2,
    inFlight: 1,
    features: ["non-voters", "slow disks", "crashes"],
    larger: { maxIndex: 3, features: ["non-voters", "slow disks", "crashes", "proposals"] },
    mustReach: ["a crash loses entries"],
  },
} satisfies Record<string, Definition>;

/** The name of a scenario. */
export type ScenarioName = keyof typeof definitions;

/** The names of all scenarios. */
export const scenarioNames = Object.keys(definitions) as readonly ScenarioName[];

/** Returns a scenario with the bounds of the gate. */
export function scenarioOf(name: ScenarioName): Scenario {
  return withEvidence(definitions[name]);
}

/** Returns a scenario with the bounds of `test:weekly`. */
export function largerScenarioOf(name: ScenarioName): Scenario {
  return withEvidence({ ...definitions[name], ...definitions[name].larger });
}

function withEvidence(scenario: Scenario): Scenario {
  const evidence = scenario.features.map((feature) => evidenceOf[feature]);
  return { ...scenario, mustReach: [...scenario.mustReach, ...evidence] };
}
