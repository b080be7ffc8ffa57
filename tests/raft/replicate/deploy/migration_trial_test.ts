/** The trial of a migration halts a bad deploy, and costs a good one no data. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { MembersClient } from "../../../../raft/members/client.ts";
import { keepsOlderLeader } from "../../../../raft/replicate/deploy/member_versions.ts";
import { type Diaries, type Diary, test } from "../jobs/diaries.ts";
import { slow } from "../../../support/slow.ts";

/** Returns a program for one process, whose migration keeps its cursor in a variable. */
function withCursor(onBatch = () => {}) {
  let cursor = 0;
  const step = ({ notes }: Diary): "more" | undefined => {
    onBatch();
    notes[cursor] = notes[cursor]!.toUpperCase();
    return ++cursor < notes.length ? "more" : undefined;
  };
  return { program: { version: 1, migrations: { 1: step } } };
}

/** Stores three notes, and deploys the programs to the first nodes at once, while the last node leads. */
async function beginDeploy(cluster: Diaries, ...programs: object[]): Promise<void> {
  await cluster.startAll();
  for (const note of "abc") await cluster.server("n1").call.note(note);
  await elect(cluster, cluster.ids.at(-1)!);
  await Promise.all(programs.map((program, at) => deploy(cluster, cluster.ids[at]!, program)));
}

async function deploy(cluster: Diaries, id: string, program: object): Promise<void> {
  await cluster.stop(id);
  const node = await cluster.start(id, program);
  await cluster.until("readiness", () => node.status().notReady === "");
}

async function elect(cluster: Diaries, id: string): Promise<void> {
  if (cluster.leader() !== id) await new MembersClient(cluster.addresses, cluster.platform()).lead(id);
}

const count = (cluster: Diaries, event: string): number => cluster.events.filter((one) => one.startsWith(event)).length;

async function assertMigrated(cluster: Diaries): Promise<void> {
  await cluster.until("the migration", () => cluster.figure("stateVersion") === 1);
  assertEquals(await cluster.notes(), ["A", "B", "C"]);
  assertEquals([count(cluster, "migrationTrial"), count(cluster, "migrationRepeated")], [1, 0]);
}

for (const id of ["n1", "n2"]) {
  slow(test)(`a cursor in a variable skips no batch if ${id} is elected`, {}, async (cluster) => {
    await beginDeploy(cluster, withCursor());
    await deploy(cluster, "n2", withCursor());
    await elect(cluster, id);
    await assertMigrated(cluster);
  });
}

slow(test)("of two nodes that are deployed together, one tries the migration", { size: 5 }, async (cluster) => {
  await beginDeploy(cluster, withCursor(), withCursor());
  await deploy(cluster, "n3", withCursor());
  await elect(cluster, "n1");
  await assertMigrated(cluster);
});

slow(test)("frozen non-voters delay neither the trial nor the migration", {}, async (cluster) => {
  const { simulation } = cluster;
  await beginDeploy(cluster);
  await cluster.start("r1", { join: cluster.addresses });
  await new MembersClient(cluster.addresses, cluster.platform()).add("r1", cluster.address("r1"), { voter: false });
  simulation.process("r1").pause();
  const startedMs = simulation.nowMs;
  for (const id of ["n1", "n2"]) await deploy(cluster, id, withCursor());
  await elect(cluster, "n2");
  await assertMigrated(cluster);
  // Each request for the status of a frozen node would take a second.
  assertLess(simulation.nowMs - startedMs, 1_000);
});

slow(test)("the node of the trial continues a migration that no other can, and warns", {}, async (cluster) => {
  await beginDeploy(cluster, withCursor());
  let batches = 0;
  await deploy(cluster, "n2", withCursor(() => void (++batches === 2 && cluster.kill("n2"))));
  await elect(cluster, "n2");
  await cluster.until("the migration", () => cluster.figure("stateVersion") === 1);
  assertEquals([await cluster.notes(), count(cluster, "migrationRepeated")], [["A", "B", "C"], 1]);
});

slow(test)("a failed trial makes no other node ready, and does not hold up a correction", {}, async (cluster) => {
  await beginDeploy(cluster);
  for (const id of ["n1", "n2"]) {
    await cluster.stop(id);
    const node = await cluster.start(id, withCursor(() => assert(false, "bad record")));
    await cluster.until("the failure", () => /bad record/.test(node.status().notReady ?? ""));
  }
  await deploy(cluster, "n2", withCursor());
});

/** Deploys to n1 and n2 while they cannot ask each other, so that both make a trial. */
async function tryOnBoth(cluster: Diaries, newProgram = withCursor): Promise<void> {
  const { network } = cluster.simulation;
  await beginDeploy(cluster, newProgram());
  network.block("n1", "n2");
  await deploy(cluster, "n2", newProgram());
  network.heal();
  assertEquals(count(cluster, "migrationTrial"), 2);
}

slow(test)(
  "if all newer nodes have made a trial, an older one serves until the deploy reaches it",
  {},
  async (cluster) => {
    await tryOnBoth(cluster);
    await cluster.stop("n3");
    await cluster.until("the refusal", () => cluster.events.some((event) => /would skip a batch/.test(event)));
    await cluster.start("n3");
    assertEquals(await cluster.server("n3").call.note("d").then(() => cluster.notes()), ["a", "b", "c", "d"]);
    await deploy(cluster, "n3", withCursor());
    await cluster.until("the migration", () => cluster.figure("stateVersion") === 1);
    assertEquals(await cluster.notes(), ["A", "B", "C", "D"]);
  },
);

slow(test)("nodes that have made a trial yield to an older node that can migrate", {}, async (cluster) => {
  const version2 = () => ({ program: { version: 2, migrations: { ...withCursor().program.migrations, 2: () => {} } } });
  await tryOnBoth(cluster, version2);
  await cluster.stop("n3");
  await cluster.event("would skip a batch");
  // No node has the state's version any more, and only n3 can run the first step.
  await cluster.start("n3", withCursor());
  await cluster.until("the first step", () => Number(cluster.figure("stateVersion")) >= 1);
  assertEquals(await cluster.notes(), ["A", "B", "C"]);
});

slow(test)("if only nodes that have made a trial are left, the migration waits for a restart", {}, async (cluster) => {
  await tryOnBoth(cluster);
  cluster.kill("n3");
  await cluster.until("the refusal", () => cluster.events.some((event) => /would skip a batch/.test(event)));
  await deploy(cluster, cluster.leader()!, withCursor());
  await cluster.until("the migration", () => cluster.figure("stateVersion") === 1);
  assertEquals(await cluster.notes(), ["A", "B", "C"]);
});

slow(test)("a begun migration fails on a node whose trial got further, until another leads", {}, async (cluster) => {
  /** Its cursor is the last note that it has converted. */
  const byKey = (onBatch = () => {}) => {
    let cursor = "Z";
    const step = ({ notes }: Diary): "more" | undefined => {
      onBatch();
      const next = notes.toSorted().find((note) => note > cursor);
      if (next === undefined) return;
      notes[notes.indexOf(next)] = next.toUpperCase();
      cursor = next;
      return "more";
    };
    return { program: { version: 1, migrations: { 1: step } } };
  };
  await cluster.startAll();
  await elect(cluster, "n3");
  await cluster.server("n3").call.note("b");
  await deploy(cluster, "n1", byKey());
  await cluster.server("n3").call.note("a");
  let batches = 0;
  await deploy(cluster, "n2", byKey(() => void (++batches === 2 && cluster.kill("n2"))));
  await elect(cluster, "n2");
  await cluster.event("would skip a batch");
  // Calls and timers continue.
  await cluster.run(({ after }) => after(0, "note", "c"));
  for await (const length of cluster.server("n1").follow(({ notes }) => notes.length)) if (length === 3) break;
  await cluster.start("n2", byKey());
  await cluster.until("the migration", () => cluster.figure("stateVersion") === 1);
  assertEquals(await cluster.notes(), ["B", "A", "C"]);
});

slow(test)("nodes that join to replace the old one migrate its state", { size: 1 }, async (cluster) => {
  await beginDeploy(cluster);
  const join = [cluster.address("n1")];
  const ids = ["n2", "n3", "n4"];
  const nodes = await Promise.all(ids.map((id) => cluster.start(id, { join, ...withCursor() })));
  const members = new MembersClient(join, cluster.platform());
  for (const id of ids) await members.add(id, cluster.address(id));
  await cluster.until("readiness", () => nodes.every((node) => node.status().notReady === ""));
  await members.remove("n1");
  for await (const last of cluster.server("n2").follow(({ notes }) => notes.at(-1))) if (last === "C") break;
  assertEquals(await cluster.notes("n2"), ["A", "B", "C"]);
});

Deno.test("no trial is due under an older leader that cannot serve, once a majority could take over", () => {
  const isDue = (versions, programProblem) => {
    const members = versions.map((programVersion, at) => {
      const figures = at === 0 ? { programVersion, programProblem } : { programVersion };
      return {
        id: `n${at}`,
        kind: "up",
        status: { state: "running", role: at === 0 ? "leader" : "follower", figures },
      };
    });
    return keepsOlderLeader({ voters: members.map(({ id }) => id), members }, 3);
  };
  assertEquals([isDue([2, 3, 3]), isDue([3, 3, 2])], [true, false]);
  assertEquals([isDue([1, 3, 1], "too old"), isDue([1, 3, 3], "too old")], [true, false]);
});
