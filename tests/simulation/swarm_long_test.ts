/** A small swarm, to be run on every change. `deno task sim` runs a large swarm. */
import { assert, assertEquals } from "@std/assert";
import { type CounterName, Counters } from "./reports/counters.ts";
import { nonVoterEvents } from "./non_voters/operator.ts";
import { runSeed } from "./run_seed.ts";
import { runShardSeed } from "./shards/run_shard_seed.ts";
import { steadyCases } from "./steady/cases.ts";
import { passingRun } from "./passing_run.ts";

/** Mean duration of the fault phase in these runs, in milliseconds of virtual time. */
const chaosMs = 60_000;

const expectedEvents: readonly CounterName[] = [
  "frames lost",
  "power lost",
  "process paused",
  "event loop starved",
  "fsync failed",
  "links cut in a healthy cluster",
  "apply awaited",
  "evicted entry applied",
  "command refused as overloaded",
  "state resumed from its file",
  "state file rebuilt",
  "deleted file written back",
  "unfinished snapshot deleted",
  "spare refused for lack of space",
  "leader crashed",
  "snapshot installed",
  "joint configuration committed",
];

Deno.test("a small swarm finds no violation, and injects every kind of fault", async () => {
  const maxSeeds = 60;
  const seedsWithScenarios = 4;
  const counters = new Counters();
  const missing = (): CounterName[] => expectedEvents.filter((name) => counters.of(name) === 0);
  for (let seed = 1; seed <= maxSeeds; seed++) {
    // Each steady case must run once.
    const hasSteadyCase = seed <= steadyCases.length;
    if (!hasSteadyCase && missing().length === 0) break;
    // The scenarios take most of a seed's time, and have tests of their own.
    const skipScenarios = seed > seedsWithScenarios;
    const { violation, counts } = await runSeed(seed, { chaosMs, skipScenarios });
    assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace --chaos ${chaosMs}`);
    counters.addAll(counts);
    if (!skipScenarios || !hasSteadyCase) continue;
    // The other two cause some of the expected events.
    for (const focus of ["steady", "layers", "cleanups"] as const) counters.addAll(await passingRun(seed, focus));
  }
  assertEquals(missing(), [], "These never happened");
});

Deno.test("with non-voters, runs of a single cluster and of shards pass, and change the non-voters", async () => {
  for (const run of [runSeed, runShardSeed]) {
    const counters = new Counters();
    for (let seed = 1; seed <= 2; seed++) {
      const { violation, counts } = await run(seed, { chaosMs: 20_000, hasNonVoters: true });
      const flags = `--non-voters --chaos 20000${run === runShardSeed ? " --shards" : ""}`;
      assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace ${flags}`);
      counters.addAll(counts);
    }
    for (const name of nonVoterEvents) assert(counters.of(name) > 0, `never happened: ${name}`);
  }
});
