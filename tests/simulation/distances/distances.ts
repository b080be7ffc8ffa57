/**
 * A scenario with high-latency links. It checks that:
 * - most elections between nodes that are equally far apart take one term;
 * - after the leader has failed, a former leader at the same site wins the election with the vote of a distant node;
 * - a leader keeps its term while large values cross slow links;
 * - a distant non-voter can be administered like a near one.
 *
 * @module
 */
import { Clerk } from "../../../kv/mod.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { MembersClient } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import { Monitor } from "../checks/monitor.ts";
import { observe } from "../checks/observation.ts";
import { combined, runScenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Violation } from "../checks/violation.ts";
import { runDistantNonVoter } from "./distant_non_voter.ts";
import { repeatFailovers } from "./election_times.ts";
import { Voters } from "./voters.ts";

/**
 * The number of elections in a series, and how many of them may take more than one term. Under 1 % of elections take a
 * second term, so a correct Raft implementation exceeds `maxRepeated` in fewer than one in a million runs.
 */
const series = { elections: 8, maxRepeated: 3 };

/**
 * One-way delay to the distant voters, in milliseconds. The round trip is just below 600 ms, the longest that the
 * default timing supports.
 */
const farMs = 296;

/** Elections among three voters that are equally far apart. */
async function electAtEqualDistances(simulation: Simulation, voters: Voters): Promise<void> {
  const delayMs = simulation.random.stream("delay").between(20, 55);
  const elections = await repeatFailovers(simulation, voters, delayMs, series.elections);
  const repeated = elections.filter(({ terms }) => terms > 1).length;
  if (repeated > series.maxRepeated) {
    throw new Violation("liveness", `${repeated} of ${series.elections} elections took more than one term`);
  }
}

/**
 * A bare majority of the voters (the nearby nodes) is at one site, and the other voters are far away. Each nearby node
 * is made leader in turn. Finally n2 becomes leader, commits a write that the distant voters miss, and loses power. Now
 * only a nearby node can win, because the distant voters lack that write. Without n2 the nearby nodes are no majority,
 * so the winner needs the vote of a distant node.
 */
export async function electWithDistantVote(simulation: Simulation, voters: Voters): Promise<void> {
  const near = voters.names.slice(0, (voters.names.length + 1) / 2);
  const far = voters.names.slice(near.length);
  await voters.startAll();
  for (const one of near) for (const other of far) voters.setDelay(one, other, farMs, 0.005);
  const { network, clock, random } = simulation.process("client").start();
  const addresses = near.map((name) => voters.peers[name] ?? "");
  const members = new MembersClient(addresses, { network, clock });
  for (const name of [...near, "n2"]) {
    await simulation.sleep(1_000);
    await members.lead(name);
  }
  await using clerk = new Clerk(addresses, { network, clock, random });
  for (const name of far) simulation.network.disconnect(name);
  await clerk.put("missed", "by the distant voters");
  await simulation.sleep(200);
  const elected = voters.failOver();
  for (const name of far) simulation.network.reconnect(name);
  await elected;
}

/**
 * Sends large values over slow, high-latency links, with a pause between the values, while the leader also receives
 * lease reads. The heartbeats overtake the values, so the leader keeps its term.
 */
export async function leadOverSlowLinks(simulation: Simulation, voters: Voters): Promise<void> {
  const delayMs = simulation.random.stream("delay").between(200, 290);
  for (const one of voters.names) {
    for (const other of voters.names.filter((name) => name !== one)) {
      voters.setDelay(one, other, delayMs, 0.01);
      simulation.network.setLinkBandwidth(one, other, 250_000);
    }
  }
  await voters.startAll();
  const { leader, term } = voters;
  const { network, clock, random } = simulation.process("client").start();
  await using clerk = new Clerk([voters.peers[leader] ?? ""], { network, clock, random, timeoutMs: 60_000 });
  for (const bytes of [1_000_000, 300_000]) {
    await clerk.get("small", { consistency: "lease" });
    await clerk.put("large", "x".repeat(bytes));
    if (voters.term !== term) {
      throw new Violation("liveness", `${leader} lost term ${term} during a put of ${bytes} bytes`);
    }
    await simulation.sleep(1_000);
  }
}

/** Seeds cycle through these cases. */
const cases = [
  { voterCount: 3, run: electWithDistantVote },
  { voterCount: 3, run: electAtEqualDistances },
  { voterCount: 3, run: leadOverSlowLinks },
  { voterCount: 5, run: electWithDistantVote },
] as const;

/** One in this many seeds also has a distant non-voter. */
const seedsPerNonVoter = 10;

/** Runs the scenario of a seed. */
export async function runDistances(seed: number, options: RunOptions): Promise<SeedReport> {
  if (options.hasNonVoters) return await runDistantNonVoter(seed, options);
  const report = await runDistantVoters(seed, options);
  if (report.violation !== null || seed % seedsPerNonVoter !== 0) return report;
  return combined(report, await runDistantNonVoter(seed, options));
}

/** Runs one of the {@link cases}, and checks all invariants. */
async function runDistantVoters(seed: number, options: RunOptions): Promise<SeedReport> {
  const simulation = new Simulation({ seed: `distances ${seed}`, record: options.record === true });
  const { voterCount, run } = cases[seed % cases.length] ?? cases[0];
  const voters = new Voters(simulation, voterCount);
  const counters = new Counters();
  const onViolation = (violation: Violation): void => {
    if (options.only?.has(violation.check) !== false) simulation.scheduler.fail(violation);
  };
  const monitorOptions = {
    hasLeases: true,
    maxRaftState: -1,
    versionOf: () => currentVersion,
    allowsDowngrades: false,
  };
  using _observation = observe(new Monitor(simulation, counters, onViolation, monitorOptions));
  return await runScenario(seed, options, {
    simulation,
    counters,
    names: voters.names,
    answered: 0,
    async live(): Promise<void> {
      await run(simulation, voters);
      counters.add("run between distant nodes");
    },
  });
}
