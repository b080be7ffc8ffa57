/** Members that are far away, or not there yet. */
import { assertAlmostEquals, assertEquals, assertRejects } from "@std/assert";
import { MembersClient, MembersError } from "../../../../mod.ts";
import { maxRoundTripMs } from "../../../../raft/wire/limits.ts";
import { administerAtDistance, moveAway } from "../../../simulation/distances/distant_non_voter.ts";
import { slow } from "../../../support/slow.ts";
import { testWorld as test } from "./test_world.ts";

slow(test)(
  "every command and log repair work at the longest distance, with TLS",
  {},
  (world) => administerAtDistance(world, maxRoundTripMs),
);

slow(test)("a transfer to a distant voter says so if a near one wins the election", {}, async (world) => {
  moveAway(world, maxRoundTripMs);
  await world.join("r1");
  await world.members(60_000).add("r1", world.address("r1"));
  await assertRejects(() => world.members().lead("r1"), MembersError, "was elected first");
});

test("add waits for a node that is starting", { size: 1 }, async (world, simulation) => {
  const starting = simulation.sleep(2_500).then(() => world.join("r1"));
  await Promise.all([starting, world.members().add("r1", world.address("r1"), { voter: false })]);
  assertEquals(await world.roles(), "n1 r1!");
});

test("add gives up on a closed port after 3 s, or at its timeout", { size: 1 }, async (world, simulation) => {
  for (const timeoutMs of [500, 20_000]) {
    const startedMs = simulation.nowMs;
    const add = () => world.members(timeoutMs).add("n2", world.address("n2"));
    assertEquals((await assertRejects(add, MembersError, "Start it first")).outcome, "notDone");
    assertAlmostEquals(simulation.nowMs - startedMs, Math.min(timeoutMs, 3_000), 200);
  }
});

slow(test)(
  "add waits for startTimeoutMs, says so, and then fails as after 3 s",
  { size: 1 },
  async (world, simulation) => {
    const { network, clock } = world.platform("operator");
    const problems = new Set<string>();
    const onWaiting = (problem: string) => void problems.add(problem.split(" at ")[0] ?? "");
    const members = new MembersClient(world.addresses, { network, clock, onWaiting, startTimeoutMs: 8_000 });
    await members.list();
    problems.clear();
    const add = () => members.add("n2", world.address("n2"));
    const startedMs = simulation.nowMs;
    assertEquals((await assertRejects(add, MembersError, "Cannot add n2: no node answers")).outcome, "notDone");
    assertAlmostEquals(simulation.nowMs - startedMs, 8_000, 200);
    assertEquals([...problems], ["n2 has 8 s to start: no node answers"]);

    await Promise.all([simulation.sleep(6_000).then(() => world.join("n2")), add()]);
    assertEquals(await world.roles(), "n1 n2");
  },
);

test("add waits for a node that is slow to answer", { size: 1 }, async (world, simulation) => {
  await world.join("n2");
  simulation.process("n2").pause();
  const resuming = simulation.sleep(6_000).then(() => simulation.process("n2").resume());
  await Promise.all([resuming, world.members().add("n2", world.address("n2"))]);
  assertEquals(await world.roles(), "n1 n2");
});

test("add outlasts a lost connection attempt", { size: 1 }, async (world, simulation) => {
  await world.join("n2");
  simulation.network.block("n1", "n2");
  const healing = simulation.sleep(1_500).then(() => simulation.network.heal());
  await Promise.all([healing, world.members().add("n2", world.address("n2"))]);
  assertEquals(await world.roles(), "n1 n2");
});

test("add gives up on a silent host 3 s after the first timeout", { size: 1 }, async (world, simulation) => {
  await world.join("n2");
  world.kill("n2", "power");
  const startedMs = simulation.nowMs;
  await assertRejects(() => world.members().add("n2", world.address("n2")), MembersError, "no answer within 900 ms");
  assertAlmostEquals(simulation.nowMs - startedMs, 4_400, 500);
});
