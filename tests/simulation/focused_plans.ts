/**
 * Runs in which one family of faults comes at a high rate and everything else is left alone. Some mistakes show only when two or
 * three things meet within one election timeout: a mix of all faults hardly ever brings them together, and what else goes wrong
 * in it undoes half of them before the third is there. Each focus below says what is to meet.
 *
 * @module
 */
import { defaultTiming, electionTimeoutMs, type Timing } from "../../raft/node/timing.ts";
import {
  courseLongReordering,
  courseUnreliable,
  mergeFaults,
  type MsRange,
  type SeededRandom,
} from "../../raft/testing/mod.ts";
import {
  diskErrorKinds,
  drawPlan,
  drawWalLimits,
  drawWorkload,
  type FaultPlan,
  noMistakes,
  type SwarmPlan,
} from "./swarm_plan.ts";

/** What a run under faults can be focused on. */
const plannedNames = [
  ...["coups", "elections", "absences", "stragglers", "disks", "room", "chunks", "members", "leases"] as const,
  ...["features", "segments", "tails", "operator", "founding", "flaps", "upgrades", "lines", "timeouts"] as const,
] as const;

/** The scenarios that each seed runs after its cluster under faults; see `scenario.ts`. */
export const scenarioNames = [
  "distances",
  "operations",
  "recoveries",
  "rebuilds",
  "replicate",
] as const;

/** The name of a scenario. */
export type ScenarioName = typeof scenarioNames[number];

/** What a run can be focused on. The name of a scenario runs that scenario alone. */
export const focusNames = [...plannedNames, ...scenarioNames] as const;

/** The name of a focus. */
export type FocusName = typeof focusNames[number];

/** One that a run under faults can have. */
export type PlannedFocus = typeof plannedNames[number];

/** Those that came later have a draw of their own, so that the seeds of the others go on standing for the runs they stood for. */
const laterNames: readonly PlannedFocus[] = ["segments", "tails", "operator", "founding", "flaps", "upgrades", "lines"];

/** What a run is focused on unless it is told: runs of all sorts have features and timeouts, too. */
const drawnNames = plannedNames.filter((name) =>
  name !== "features" && name !== "timeouts" && !laterNames.includes(name)
);

/** Share of the runs that are focused. Faults go on for so much of the mean time in them; the others make up for it. */
const focused = { share: 0.2, time: 1 / 6 };
const otherTime = (1 - focused.share * focused.time) / (1 - focused.share);

/** Draws a run, which is a focused one if `focus` says so; `meanChaosMs` is how long faults go on, averaged over all seeds. */
export function drawRun(random: SeededRandom, meanChaosMs: number, focus: PlannedFocus | null = null): SwarmPlan {
  const isFocused = focus !== null || random.chance(focused.share);
  if (!isFocused) return drawPlan(random, meanChaosMs * otherTime);
  return focusedPlan(random, meanChaosMs * focused.time, focus ?? drawFocus(random));
}

function drawFocus(random: SeededRandom): PlannedFocus {
  const drawn = random.pick(drawnNames);
  const later = random.stream("later focus");
  return later.chance(laterNames.length / (drawnNames.length + laterNames.length)) ? later.pick(laterNames) : drawn;
}

function focusedPlan(random: SeededRandom, chaosMs: number, focus: PlannedFocus): SwarmPlan {
  const plan: SwarmPlan = {
    ...drawPlan(random, 0),
    chaosMs,
    nodes: random.pick([3, 3, 3, 4, 5]),
    maxRaftState: random.pick([-1, 4_000, 16_000]),
    workload: { ...drawWorkload(random, "hot"), hasDoubt: true },
    faults: noFaults,
  };
  return { ...plan, ...focuses[focus](random, plan) };
}

const noFaults: FaultPlan = {
  mistakes: noMistakes,
  ...{ weather: [], partitions: 0, partitionKinds: [], resets: 0, kills: 0, powerCuts: 0, blackouts: 0 },
  ...{ crashesAtIo: 0, crashesAtStep: 0, pauses: 0, clockRates: 0, wallJumps: 0, clientKills: 0, slowDisks: 0 },
  ...{ diskErrors: 0, transfers: 0, memberships: 0, absences: 0, coups: 0, spoiltElections: 0, strandedChanges: 0 },
  ...{ diskErrorKinds, forgetfulRestarts: 0, mutedLeaders: 0, crashesAtSegment: 0, staleTails: 0, flaps: 0 },
  ...{ upgrades: 0, downgrades: 0 },
};

/** In half of all runs: an election timeout is ten times what a message takes, the least that will do (paper, section 5.6). */
function drawLongWires(random: SeededRandom, timing: Timing): MsRange | null {
  if (random.chance(0.5)) return null;
  const minMs = electionTimeoutMs(timing) / 10;
  return { minMs, maxMs: 1.02 * minMs };
}

type Focus = (random: SeededRandom, plan: SwarmPlan) => Partial<SwarmPlan>;

const focuses: Readonly<Record<PlannedFocus, Focus>> = {
  // A leader that was deposed does not know, and what confirmed its reads before is still on its way to it.
  coups: () => ({ faults: { ...noFaults, coups: 20 } }),

  // A node with the longest log and the lowest term meets one with a short log and a high term, and there is no third.
  // Wires may be longer than a tick: then all who do not hear a leader campaign before they hear of each other, if nothing but
  // chance keeps their clocks apart.
  elections: (random, { timing }) => ({
    truces: 4,
    latency: drawLongWires(random.stream("wires"), timing),
    faults: { ...noFaults, spoiltElections: 40 },
  }),

  // While a follower is away the leader replaces the snapshot that it was about to send; while it restores one, entries come.
  absences: (random, { disk }) => ({
    truces: 2,
    disk: { ...disk, read: { minMs: 0, maxMs: random.pick([0, 20]) } },
    maxRaftState: 1_000,
    faults: { ...noFaults, absences: 20, kills: random.pick([0, 5]) },
  }),

  // Snapshots and entries overtake each other on disks that stall, in front of leaders that do not know what followers have.
  disks: (random) => ({
    maxRaftState: random.pick([1_000, 2_000]),
    faults: {
      ...noFaults,
      weather: [courseUnreliable, mergeFaults(courseUnreliable, { reply: { duplicate: 0.2 } })],
      ...{ slowDisks: 20, partitions: 4, partitionKinds: ["isolateLeader"], transfers: 8, absences: 6 },
    },
  }),

  // A leader gives up waiting for an entry, its client gives up before it has asked again with success, and then the entry is committed.
  // Or a client without a session sends it again, and is refused because of its own first attempt.
  timeouts: (random, { workload }) => ({
    serverTimeoutMs: random.pick([100, 200]),
    workload: { ...workload, timeoutMs: random.pick([300, 500, 1_000]) },
    features: { share: 1, names: ["versions"], most: 1 },
    faults: { ...noFaults, slowDisks: 120 },
  }),

  // A part of a batch is written when the disk is full, the batch is tried again, and nodes die before, between and after.
  room: (random) => ({
    maxRaftState: random.pick([1_000, 2_000]),
    walLimits: drawWalLimits(random.stream("segments")),
    faults: {
      ...noFaults,
      diskErrors: 40,
      diskErrorKinds: ["full", "fullAndCrash", "fullAndCrash", "room"],
      kills: 10,
      powerCuts: 5,
    },
  }),

  // Followers have what the leader believes they lack: answers are late, and every few entries make a snapshot.
  stragglers: (random, { workload }) => {
    const delay = { probability: 0.8, minMs: 0, spreadMs: random.between(50, 300), shape: "low" } as const;
    return {
      nodes: random.pick([3, 5, 5, 7]),
      maxRaftState: 1_000,
      workload: { ...workload, thinkMs: 2 * workload.thinkMs, paddingBytes: 200 },
      faults: {
        ...noFaults,
        weather: [{ request: { delay }, reply: { delay } }, courseLongReordering],
        ...{ partitions: 8, partitionKinds: ["isolate", "isolateLeader", "groups"], kills: 8, slowDisks: 4 },
      },
    };
  },

  // A snapshot of several chunks is on its way; chunks are lost, repeated and late, and receivers crash in between.
  chunks: (random, { workload }) => ({
    maxRaftState: 1_000,
    paddingBytes: random.between(1.1e6, 2.3e6),
    workload: { ...workload, ...drawWorkload(random, "plain") },
    faults: {
      ...noFaults,
      weather: [
        mergeFaults(courseUnreliable, { request: { duplicate: 0.3 } }),
        { request: { duplicate: 0.5, delay: { probability: 0.2, minMs: 0, spreadMs: 300 } } },
      ],
      ...{ absences: 20, kills: 10, powerCuts: 4 },
    },
  }),

  // Changes of members that cannot be agreed on, asked for again and again.
  members: () => ({ faults: { ...noFaults, strandedChanges: 25, memberships: 15 } }),

  // Leaders that read by lease are paused or cut off in one direction, while their followers restart or are told to campaign.
  // Now and then hardly anything is written: only then can a node be elected that has not heard the leader for a while.
  leases: (random, { workload }) => ({
    nodes: random.pick([3, 3, 4, 5, 5]),
    workload: { ...workload, reads: random.pick([0.5, 0.98]) },
    leaseReads: random.pick([0.7, 1]),
    timing: {
      ...{ tickMs: 25, heartbeatTicks: random.pick([1, 2]), electionTimeoutTicks: 12 + random.integer(12) },
      clockDriftBound: random.pick([1, 1.1, 1.5]),
    },
    faults: {
      ...noFaults,
      ...{ pauses: 10, forgetfulRestarts: 20, mutedLeaders: 10, kills: 5 },
      ...{ partitions: 6, partitionKinds: ["isolateLeader", "groups"] },
      ...{ coups: random.pick([0, 15]), clockRates: random.pick([0, 20]), slowDisks: random.pick([0, 10]) },
    },
  }),

  // The power goes right behind the first batch of a segment, on all nodes at once, or on the only one.
  segments: (random) => ({
    nodes: random.pick([1, 1, 2, 3]),
    maxRaftState: random.pick([-1, 1_000, 4_000]),
    walLimits: drawWalLimits(random),
    faults: { ...noFaults, powerCuts: 20, blackouts: 10, crashesAtIo: 10, crashesAtSegment: 20 },
  }),

  // A leader has many entries that no other node has, and the next leader writes others in their place: a snapshot ends in the middle of them.
  tails: (random, { workload }) => ({
    nodes: random.pick([3, 3, 5]),
    maxRaftState: random.pick([1_000, 2_000]),
    workload: {
      ...workload,
      clients: 5,
      pipeline: 8,
      thinkMs: random.pick([500, 1_000]),
      reads: 0.1,
      timeoutMs: Infinity,
    },
    faults: { ...noFaults, staleTails: 30 },
  }),

  // Machines are lost, replaced, moved and mistaken for others, while processes die and links are cut.
  operator: (random, { chaosMs }) => ({
    chaosMs: 2 * chaosMs,
    nodes: random.pick([3, 3, 4, 5]),
    maxRaftState: random.pick([-1, 2_000]),
    faults: {
      ...noFaults,
      mistakes: {
        ...{ lostDisks: 8, oldCopies: 5, doubles: 4, wrongAddresses: 6, strays: 3, commands: 15, moves: 6 },
        atFounding: random.integer(6),
      },
      ...{ kills: random.pick([0, 10]), partitions: random.pick([0, 5]), partitionKinds: ["isolate", "isolateLeader"] },
    },
  }),

  // Nodes die at every step of a founding, lose their disks in it, and are started twice: little else happens.
  founding: (random) => ({
    chaosMs: 2_000,
    nodes: random.pick([2, 3, 3, 4, 5]),
    faults: { ...noFaults, mistakes: { ...noMistakes, atFounding: 3 + random.integer(8) }, kills: 10 },
  }),

  // A leader is taken for dead, by processes that have never been wrong: they are young. It has a lease, has none, or has just
  // begun to want one.
  flaps: (random) => ({
    nodes: random.pick([3, 3, 4, 5, 5]),
    leaseReads: random.pick([0, 0.002, 0.002, 1]),
    faults: { ...noFaults, flaps: 15, kills: 30, slowDisks: random.pick([0, 10]) },
  }),

  // Leaders, some of them cut off or new, judge what the others understand, while nodes are started anew with a newer release.
  upgrades: (random) => ({
    maxRaftState: random.pick([-1, 1_000, 16_000]),
    faults: {
      ...noFaults,
      ...{ upgrades: random.between(5, 25), downgrades: random.pick([0, 0, 10]), transfers: 5 },
      ...{ kills: 5, partitions: 5, partitionKinds: ["isolate", "isolateLeader"], absences: random.pick([0, 5]) },
    },
  }),

  // Values and snapshots need seconds on their way to a follower, and heartbeats must not wait for them.
  lines: (random, { workload }) => ({
    nodes: 3,
    timing: defaultTiming,
    maxRaftState: random.pick([-1, 1_000]),
    paddingBytes: random.between(0.8e6, 1.6e6),
    latency: random.pick([null, { minMs: 50, maxMs: 51 }, { minMs: 200, maxMs: 204 }]),
    bytesPerSecond: random.pick([250_000, 1_000_000]),
    workload: { ...workload, ...drawWorkload(random, "plain") },
    faults: { ...noFaults, absences: random.pick([0, 5]), kills: 5, transfers: 5 },
  }),

  // Locks and leases end early for the cluster, not for their holders; leaders with other clocks follow each other.
  features: (random, { chaosMs }) => ({
    chaosMs: 2 * chaosMs,
    features: { share: 1, names: ["locks", "leases", "watches"], most: 3 },
    faults: {
      ...noFaults,
      ...{ clockRates: random.pick([0, 20]), wallJumps: random.pick([0, 20, 40]), pauses: 10, kills: 5 },
      ...{ partitions: 8, partitionKinds: ["isolateLeader"], clientKills: 5, transfers: 10 },
    },
  }),
};
