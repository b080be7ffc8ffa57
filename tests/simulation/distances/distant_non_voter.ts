/**
 * A non-voter and an operator in another region, with handshakes that cost the round trips of TLS. The operator's
 * commands, the status and log repair must work as they do nearby.
 *
 * @module
 */
import { Simulation } from "../../../raft/testing/mod.ts";
import { maxRoundTripMs } from "../../../raft/wire/limits.ts";
import { entryPlaces, withDamagedEntries } from "../../support/entry_damage.ts";
import { NonVoterWorld } from "../../support/non_voter_world.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Violation } from "../checks/violation.ts";

function expect(what: string, found: unknown, expected: unknown): void {
  if (found !== expected) throw new Violation("liveness", `${what}: found ${found}, expected ${expected}`);
}

/** Puts the machines r1 and "operator" at a distance from the voters. */
export function moveAway({ simulation: { network }, ids }: NonVoterWorld, roundTripMs: number): void {
  const latency = { minMs: 0.49 * roundTripMs, maxMs: 0.5 * roundTripMs };
  network.chargeForTls();
  for (const far of ["r1", "operator"]) {
    for (const near of ids) {
      network.setLinkLatency(far, near, latency);
      network.setLinkLatency(near, far, latency);
    }
  }
}

async function damageLog(world: NonVoterWorld): Promise<void> {
  await world.stop("r1");
  const { disk } = world.simulation.process("r1");
  const image = disk.image(dataDir);
  const place = world.simulation.random.stream("damage").pick([...entryPlaces(image).values()]);
  disk.restore(dataDir, withDamagedEntries(image, [place]));
}

/** Takes r1 from joining a running cluster to its removal. */
export async function administerAtDistance(world: NonVoterWorld, roundTripMs: number): Promise<void> {
  moveAway(world, roundTripMs);
  const members = world.members(60_000);
  const clerk = world.client();
  const untilCopied = async (): Promise<void> => {
    await clerk.append("journal", "x");
    const { commitIndex } = world.server(world.leader() ?? "").status();
    await world.until("r1 to catch up", () => world.server("r1").status().lastApplied >= commitIndex, 30_000);
  };

  await world.join("r1");
  await members.add("r1", world.address("r1"), { voter: false });
  await untilCopied();
  const versions = (await members.upgradeStatus()).members;
  expect("members without a version", versions.filter(({ version }) => version === null).length, 0);
  expect("the status from afar", (await world.client("operator").status(world.address("n1"))).id, "n1");

  await damageLog(world);
  await world.join("r1");
  await untilCopied();

  world.loseDisk("r1");
  await world.join("r1");
  await untilCopied();

  world.kill("r1");
  await world.join("r1", { listen: "127.0.0.1:7100" });
  await members.move("r1", world.address("r1"));
  await untilCopied();
  expect("the members", await world.roles(), [...world.ids, "r1!"].join(" "));

  await members.promote("r1");
  // Near voters that are a majority on their own may elect one of theirs before r1 has its votes.
  await members.lead(world.ids.length === 1 ? "r1" : "n2");
  await members.remove("r1");
  expect("the journal", await clerk.get("journal"), "xxxx");
}

/** Runs the scenario of a seed. */
export function runDistantNonVoter(seed: number, options: RunOptions): Promise<SeedReport> {
  const simulation = new Simulation({ seed: `distant non-voter ${seed}`, record: options.record === true });
  const random = simulation.random.stream("plan");
  const world = new NonVoterWorld(simulation, { size: random.pick([1, 3]) });
  return runScenario(seed, options, {
    simulation,
    counters: new Counters(),
    names: [...world.ids, "r1"],
    answered: 0,
    async live(): Promise<void> {
      await world.startAll();
      await administerAtDistance(world, random.pick([random.between(100, maxRoundTripMs), maxRoundTripMs]));
    },
  });
}
