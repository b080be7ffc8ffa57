/**
 * Links that are gone for a moment in a cluster that rests otherwise: how many elections that may cause.
 *
 * @module
 */
import type { NodeId } from "../../raft/core/types.ts";
import { electionTimeoutMs } from "../../raft/node/timing.ts";
import type { BlockMode } from "../../raft/testing/mod.ts";
import { type HealingContext, probe } from "./healing_context.ts";
import { around, type Link } from "./partitions.ts";
import { Violation } from "./violation.ts";

/** What the links do in a cluster that rests otherwise. */
interface Pattern {
  readonly name: string;
  readonly mode: BlockMode;
  /** Links that are cut in the n-th flap around the leader that there is then. */
  readonly cut: (leader: NodeId, others: readonly NodeId[], flap: number) => readonly Link[];
  /** From the end of one flap to the beginning of the next, in election timeouts. */
  readonly pauseTimeouts: number;
  readonly flaps: (nodes: number) => number;
  /** How many leaders may be elected because of it. */
  readonly elections: (nodes: number) => number;
}

const patterns: readonly Pattern[] = [
  {
    name: "all links of the leader were reset for a moment, again and again",
    mode: "reset",
    cut: around,
    ...{ pauseTimeouts: 3, flaps: () => 4, elections: () => 0 },
  },
  {
    name: "one link of the leader after the other ended for a moment",
    mode: "finish",
    cut: (leader, others, flap) => around(leader, others.slice(flap, flap + 1)),
    ...{ pauseTimeouts: 2, flaps: (nodes) => nodes - 1, elections: () => 0 },
  },
  {
    name: "connections to the leader ended for a moment, and not its own",
    mode: "finish",
    cut: (leader, others) => others.map((other) => [other, leader]),
    ...{ pauseTimeouts: 2, flaps: () => 2, elections: () => 0 },
  },
  {
    // As a process does that ends: who leads is replaced, and who has been wrong about a process is not wrong again.
    name: "all links of the leader ended for a moment, again and again",
    mode: "finish",
    cut: around,
    ...{ pauseTimeouts: 3, flaps: (nodes) => 2 * nodes, elections: (nodes) => Math.floor((nodes - 1) / 2) },
  },
  {
    name: "all links of the leader ended for a moment, and then those of its successor",
    mode: "finish",
    cut: around,
    ...{ pauseTimeouts: 1 / 4, flaps: () => 2, elections: () => 1 },
  },
];

/** Share of the runs in which links flap in peace, if they have not before. */
const flapShare = 0.2;

/**
 * A connection that has ended is there again after 50 ms and ten times the latency, since both sides connect, one after the
 * other. With shorter election timeouts a leader may rightly give up before.
 */
const leastTimeoutMs = 250;
const latencies = 20;

/** Links that flap cause no more elections than they must. */
export async function checkFlaps(context: HealingContext): Promise<void> {
  const { simulation, plan, cluster } = context;
  const random = simulation.random.stream("flaps in peace");
  const isWanted = plan.faults.flaps > 0 || random.chance(flapShare);
  const timeoutMs = electionTimeoutMs(plan.timing);
  if (!isWanted || cluster.ids.length < 3 || timeoutMs < leastTimeoutMs + latencies * (plan.latency?.maxMs ?? 0)) {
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
  // Processes that have never been taken for dead.
  for (const id of cluster.ids) cluster.restart(id);
  await probe(context, new Set(), "a restart of all nodes");
  await simulation.sleep(3 * timeoutMs);
  const before = counters.of("leader elected");
  for (let flap = 0; flap < flaps(nodes); flap++) {
    const leader = cluster.leader();
    if (leader === undefined) throw new Violation("liveness", `no node leads after ${name}`);
    const links = cut(leader, cluster.ids.filter((id) => id !== leader), flap);
    for (const [from, to] of links) simulation.network.block(from, to, mode);
    counters.add("links flapping in peace");
    await simulation.sleep(timeoutMs / 4);
    for (const [from, to] of links) simulation.network.unblock(from, to);
    await simulation.sleep(pauseTimeouts * timeoutMs);
  }
  await simulation.sleep(3 * timeoutMs);
  const found = counters.of("leader elected") - before;
  if (found > elections(nodes)) {
    throw new Violation(
      "liveness",
      `${found} leaders were elected when ${name}: ${elections(nodes)} at most are right`,
    );
  }
  await probe(context, new Set(), name);
  nemesis.heal(new Set());
}
