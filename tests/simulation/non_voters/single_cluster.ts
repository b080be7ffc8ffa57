/**
 * Non-voters in the main run of a single cluster. They are nodes of `SwarmCluster`, so they suffer all its faults and
 * mistakes, and all clients know their addresses. This module connects them to their operator, and checks them after
 * the heal.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { whyNotReady } from "../../../raft/server/health.ts";
import { MembersClient } from "../../../raft/members/client.ts";
import { believedConfigurations } from "../faults/believed_configurations.ts";
import type { OperatorContext } from "../faults/clumsy_operator.ts";
import { describe, type HealingContext, probe, settlesWithin } from "../checks/healing_context.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import { Violation } from "../checks/violation.ts";
import { unmarkedNames } from "./marks.ts";
import { NonVoterOperator } from "./operator.ts";

/** The port of the first non-voter that moves. */
const firstNewPort = 9_001;

/** Time limit of each check of a healthy non-voter, in milliseconds. */
const limitMs = 30_000;

/** Returns the plan with `count` non-voters, and with clients that read on every node and watch. */
export function withNonVoters(plan: SwarmPlan, count: number): SwarmPlan {
  if (count === 0) return plan;
  const { workload, features } = plan;
  const readerThinkMs = Math.min(workload.readerThinkMs, 1_000);
  return {
    ...plan,
    nonVoters: count,
    workload: { ...workload, readerThinkMs },
    features: { ...features, share: features.share > 0 ? Math.max(features.share, 0.5) : 0 },
  };
}

/** Returns the operator of a cluster's non-voters. */
export function operatorOf(context: OperatorContext): NonVoterOperator {
  const { simulation, cluster, counters } = context;
  const { network, clock } = simulation.process("operator of non-voters").start();
  let port = firstNewPort;
  return new NonVoterOperator(simulation, {
    names: () => cluster.joiners,
    addressOf: (name) => cluster.addressOf(name),
    members: (_name, timeoutMs) => new MembersClient([...cluster.addresses], { network, clock, timeoutMs }),
    count: (event) => counters.add(event),
    replace(name, { hasNewDisk, hasNewAddress }) {
      if (believedConfigurations(context).some((one) => unmarkedNames(one).includes(name))) return false;
      cluster.kill(name, { kind: "process" });
      if (hasNewDisk) cluster.replaceDirectory(name, new Map());
      if (hasNewAddress) cluster.move(name, `127.0.0.1:${port++}`);
      cluster.start(name);
      return true;
    },
    // If all voters have moved since an empty node started, it has no contact in the cluster that calls it.
    followAdvice(name) {
      const waiting = cluster.server(name)?.service.node.status().waiting ?? "";
      const contact = /start it with: --join (\S+)/.exec(waiting)?.[1];
      if (contact === undefined) return;
      cluster.kill(name, { kind: "process" });
      cluster.overrideFlags(name, { join: [contact] });
      cluster.start(name);
    },
  });
}

/**
 * Checks that each non-voter is ready and serves, and that a bare majority of the voters serves without any of them.
 * Then promotes them. All founders must be voters.
 */
export async function checkNonVoters(context: HealingContext, operator: NonVoterOperator): Promise<void> {
  const { cluster } = context;
  await operator.settle();
  for (const name of cluster.joiners) await checkServes(context, name);
  await checkBareMajority(context);
  for (const name of cluster.joiners) {
    try {
      // The heal has just reset all connections.
      await operator.untilAllHeard(name);
      await operator.promote(name);
    } catch (error) {
      throw new Violation("convergence", `${error}; ${describe(context)}`, { cause: error });
    }
  }
}

async function checkServes(context: HealingContext, name: string): Promise<void> {
  const { simulation, cluster, counters } = context;
  const deadlineMs = simulation.nowMs + limitMs;
  for (;;) {
    const problem = whyNotReady(cluster.server(name)?.service.node ?? null);
    if (problem === null) break;
    if (simulation.nowMs > deadlineMs) throw new Violation("liveness", `${name} is not ready: ${problem}`);
    await simulation.sleep(100);
  }
  if (!await settlesWithin(simulation, readAndWatch(context, name), limitMs)) {
    throw new Violation("liveness", `the non-voter ${name} serves no watch or read: ${describe(context)}`);
  }
  counters.add("watch and reads served by a non-voter");
}

/** Writes a key, and expects it from a watch and from reads of a client that reaches only the non-voter. */
async function readAndWatch({ simulation, cluster }: HealingContext, name: string): Promise<void> {
  const machine = `neighbour of ${name}`;
  for (const other of cluster.ids.filter((id) => id !== name)) simulation.network.block(machine, other);
  const clerkOn = (process: string, addresses: readonly string[]): Clerk => {
    const { network, clock, random } = simulation.process(process).start();
    return new Clerk(addresses, { network, clock, random, timeoutMs: Infinity });
  };
  await using reader = clerkOn(machine, [cluster.addressOf(name)]);
  await using writer = clerkOn(`writer for ${name}`, cluster.addresses);
  const key = `through ${name}`;
  await using watch = reader.watch({ key });
  await watch.started;
  await writer.put(key, "new");
  const values = [await reader.get(key), await reader.get(key, { consistency: "lease" })];
  for await (const event of watch) {
    values.push(event.kind === "put" ? String(event.value) : event.kind);
    break;
  }
  values.push(await reader.get(key, { consistency: "stale" }));
  if (values.every((value) => value === "new")) return;
  throw new Violation("linearizability", `after a write of "new", the non-voter ${name} returned ${values.join(", ")}`);
}

/** Stops all non-voters, each in a random way, and as many voters as the cluster can spare. */
async function checkBareMajority(context: HealingContext): Promise<void> {
  const { simulation, cluster, nemesis, counters } = context;
  const random = simulation.random.stream("bare majority");
  const spared = random.shuffle(cluster.founders).slice(0, Math.floor((cluster.founders.length - 1) / 2));
  for (const name of spared) cluster.kill(name, { kind: "process" });
  for (const name of cluster.joiners) {
    const fault = random.pick(["kill", "pause", "partition"] as const);
    if (fault === "kill") cluster.kill(name, { kind: "process" });
    else if (fault === "pause") cluster.process(name).pause();
    else for (const other of cluster.ids) simulation.network.block(name, other);
  }
  await probe(context, new Set([...spared, ...cluster.joiners]), "the loss of all non-voters");
  counters.add("write without any non-voter");
  nemesis.heal(new Set());
}
