/**
 * Causes brief link outages in an otherwise idle cluster, and checks how many elections result.
 *
 * @module
 */
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { BlockMode } from "../../../raft/testing/mod.ts";
import { type HealingContext, probe } from "../checks/healing_context.ts";
import { around, type Link } from "./partitions.ts";
import { Violation } from "../checks/violation.ts";

/** A pattern of link flaps. */
interface Pattern {
  readonly name: string;
  readonly mode: BlockMode;
  /** The links to cut in the n-th flap, given the leader at that time. */
  readonly cut: (leader: NodeId, others: readonly NodeId[], flap: number) => readonly Link[];
  /** Pause between two flaps, in election timeouts. */
  readonly pauseTimeouts: number;
  readonly flaps: (nodes: number) => number;
  /** Maximum number of elections that the pattern may cause. */
  readonly elections: (nodes: number) => number;
}

const patterns: readonly Pattern[] = [
  {
    name: "all links of the leader were reset briefly and repeatedly",
    mode: "reset",
    cut: around,
    pauseTimeouts: 3,
    flaps: () => 4,
    elections: () => 0,
  },
  {
    name: "the links of the leader were closed briefly, one after the other",
    mode: "finish",
    cut: (leader, others, flap) => around(leader, others.slice(flap, flap + 1)),
    pauseTimeouts: 2,
    flaps: (nodes) => nodes - 1,
    elections: () => 0,
  },
  {
    name: "only the inbound connections of the leader were closed briefly",
    mode: "finish",
    cut: (leader, others) => others.map((other) => [other, leader]),
    pauseTimeouts: 2,
    flaps: () => 2,
    elections: () => 0,
  },
  {
    // To the followers, this looks as if the leader's process had exited, so they declare it dead and elect another
    // leader. A node never declares the same process dead twice, which limits the number of elections.
    name: "all links of the leader were closed briefly and repeatedly",
    mode: "finish",
    cut: around,
    pauseTimeouts: 3,
    flaps: (nodes) => 2 * nodes,
    elections: (nodes) => Math.floor((nodes - 1) / 2),
  },
  {
    name: "all links of the leader were closed briefly, and then those of its successor",
    mode: "finish",
    cut: around,
    pauseTimeouts: 1 / 4,
    flaps: () => 2,
    elections: () => 1,
  },
];

/** Probability that a run performs this check if its fault phase had no link flaps. Runs with flaps always do. */
const flapShare = 0.2;

/**
 * A closed connection is re-established after 50 ms plus ten times the latency, since both sides connect in turn. The
 * check is skipped if the election timeout is below `minTimeoutMs` plus `latencies` times the latency, because a leader
 * could then legitimately step down before it has reconnected.
 */
const minTimeoutMs = 250;
const latencies = 20;

/** Checks that flapping links cause no unnecessary elections. */
export async function checkFlaps(context: HealingContext): Promise<void> {
  const { simulation, plan, cluster } = context;
  const random = simulation.random.stream("flaps in peace");
  const isWanted = plan.faults.flaps > 0 || random.chance(flapShare);
  const timeoutMs = electionTimeoutMs(plan.timing);
  if (!isWanted || cluster.ids.length < 3 || timeoutMs < minTimeoutMs + latencies * (plan.latency?.maxMs ?? 0)) {
    return;
  }
  for (const pattern of random.shuffle(patterns).slice(0, 2)) await checkPattern(context, pattern);
}

async function checkPattern(
  context: HealingContext,
  { name, mode, cut, pauseTimeouts, flaps, elections }: Pattern,
): Promise<void> {
  const { simulation, plan, cluster, nemesis, counters } = context;
  const timeoutMs = electionTimeoutMs(plan.timing);
  const nodes = cluster.ids.length;
  // Start with fresh processes, which have never been declared dead.
  for (const id of cluster.ids) cluster.restart(id);
  await probe(context, new Set(), "a restart of all nodes");
  await simulation.sleep(3 * timeoutMs);
  const before = counters.of("leader elected");
  for (let flap = 0; flap < flaps(nodes); flap++) {
    const leader = cluster.leader();
    if (leader === undefined) throw new Violation("liveness", `no node leads after ${name}`);
    const links = cut(leader, cluster.ids.filter((id) => id !== leader), flap);
    for (const [from, to] of links) simulation.network.block(from, to, mode);
    counters.add("links flapping in a healthy cluster");
    await simulation.sleep(timeoutMs / 4);
    for (const [from, to] of links) simulation.network.unblock(from, to);
    await simulation.sleep(pauseTimeouts * timeoutMs);
  }
  await simulation.sleep(3 * timeoutMs);
  const found = counters.of("leader elected") - before;
  if (found > elections(nodes)) {
    throw new Violation(
      "liveness",
      `${found} leaders were elected when ${name}: expected at most ${elections(nodes)}`,
    );
  }
  await probe(context, new Set(), name);
  nemesis.heal(new Set());
}
