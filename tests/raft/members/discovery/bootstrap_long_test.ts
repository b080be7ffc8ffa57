/**
 * Tests of the cluster bootstrap, in which all nodes take part. The bootstrap must succeed even if any node dies or
 * loses its disk at any step.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { CrashPolicy } from "../../../../raft/testing/mod.ts";
import { at, MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

const policies: readonly CrashPolicy[] = ["none", "all", "prefix", "random"];

/**
 * Each disk operation has two phases, "before" and "after". The tests crash a node only at every third phase, because
 * testing every phase would take a minute. The step is odd, so both kinds of phase are covered.
 */
const step = 3;

/**
 * Waits until all initial nodes are members of one cluster. Then checks that the cluster serves requests, and that no
 * other cluster ever had a leader.
 */
async function untilBootstrapped(world: MembersWorld, what: string): Promise<void> {
  for (const id of world.names) await world.untilMember(id);
  const expected = await world.append(0, 2);
  assertEquals(await world.values("log"), world.names.map(() => expected), what);
  assertEquals(world.ledClusters.size, 1, what);
}

Deno.test("the first start needs all nodes; later starts need only a majority", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.start("n1");
    await world.start("n2");
    await world.simulation.sleep(10_000);
    assertEquals(world.leader(), null);
    const { state, waiting, clusterId } = world.status("n1") ?? {};
    assertEquals([state, clusterId], ["waiting", ""]);
    assertMatch(
      waiting ?? "",
      /^n1 waits: bootstrapping a new cluster needs all of n1, n2, n3; no answer from n3 \(.+\)$/,
    );
    assertEquals(world.reports.filter((line) => line.startsWith("n1: n1 waits")).length, 1, "it is logged once");
    await world.start("n3");
    await world.until("a leader", () => world.leader() !== null, 3_000);
    await untilBootstrapped(world, "all nodes are running");
    for (const id of world.names) world.kill(id);
    await world.start("n3");
    await world.start("n2");
    await world.until("a leader of two", () => world.leader() !== null, 3_000);
    assertEquals(world.reports.filter((line) => line.includes("damaged")), []);
  });
});

/** Counts the phases of a node's disk operations until its cluster is bootstrapped. */
async function phasesOfBootstrap(victim: string): Promise<number> {
  const world = new MembersWorld(1);
  let phases = 0;
  await world.simulation.run(async () => {
    world.simulation.process(victim).disk.observer = () => void phases++;
    await world.startAll();
    for (const id of world.names) await world.untilMember(id);
  });
  return phases;
}

for (const [victim, role] of [["n1", "the founder"], ["n2", "another node"]] as const) {
  for (const losesDisk of [false, true]) {
    const end = losesDisk ? ", and loses its disk" : "";
    Deno.test(`the bootstrap succeeds if ${role} dies before or after any disk operation${end}`, async () => {
      const phases = await phasesOfBootstrap(victim);
      assert(phases > 60, `only ${phases} phases`);
      for (let phase = 1; phase <= phases; phase += step) {
        const world = new MembersWorld(1);
        await world.simulation.run(async () => {
          const policy = policies[phase % policies.length] ?? "random";
          const died = Promise.withResolvers<void>();
          let left = phase;
          world.simulation.process(victim).disk.observer = () => {
            if (--left !== 0) return;
            world.kill(victim, "power", policy);
            died.resolve();
          };
          void world.startAll();
          await died.promise;
          if (losesDisk) world.empty(victim);
          await world.start(victim);
          await untilBootstrapped(world, `phase ${phase}, ${policy}`);
        });
      }
    });
  }
}

Deno.test("if all nodes lose power at any disk operation of the bootstrap, they still form exactly one cluster", async () => {
  const phases = 3 * await phasesOfBootstrap("n1");
  for (let phase = 1; phase <= phases; phase += 3 * step) {
    const world = new MembersWorld(phase);
    await world.simulation.run(async () => {
      const policy = policies[phase % policies.length] ?? "random";
      const died = Promise.withResolvers<void>();
      let left = phase;
      for (const id of world.names) {
        world.simulation.process(id).disk.observer = () => {
          if (--left !== 0) return;
          for (const other of world.names) world.kill(other, "power", policy);
          died.resolve();
        };
      }
      void world.startAll();
      await died.promise;
      // Also kill the nodes that were about to start when the power failed.
      for (const id of world.names) world.kill(id, "power", policy);
      await world.startAll();
      await untilBootstrapped(world, `phase ${phase}, ${policy}`);
    });
  }
});

Deno.test("nodes that list different node names in --peers do not bootstrap, and report both lists", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { n2 = "", n3 = "" } = world.peers;
    await world.start("n1");
    await world.start("n2");
    await world.start("n3", { id: "n3", listen: n3, peers: { n2, n3 } });
    await world.simulation.sleep(5_000);
    assertEquals(world.ledClusters.size, 0);
    const both = "a new cluster needs the same --peers on all nodes; this node lists";
    assertStringIncludes(world.status("n1")?.waiting ?? "", `${both} n1, n2, n3, but n3 lists n2, n3`);
    assertStringIncludes(world.status("n3")?.waiting ?? "", `${both} n2, n3, but n2 lists n1, n2, n3`);
    world.kill("n3");
    await world.start("n3", world.flagsWith("n3"));
    await untilBootstrapped(world, "the list is corrected");
  });
});

Deno.test("a founder does not bootstrap if its --peers assign the founder's own address to another node", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { n1 = "" } = world.peers;
    await world.start("n1", world.flagsWith("n1", { n2: n1 }));
    await world.start("n3");
    await world.simulation.sleep(5_000);
    assertEquals(world.ledClusters.size, 0);
    assertStringIncludes(world.status("n1")?.waiting ?? "", "the address for n2 in its --peers reaches n1");
    world.kill("n1");
    await world.start("n2");
    await world.start("n1", world.flagsWith("n1"));
    await untilBootstrapped(world, "the flag is corrected");
  });
});

Deno.test("a wrong address in --peers does not pull a new node of another deployment into the cluster", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const theirs = { n1: at(7101), n2: at(7102), n3: at(7103) };
    const start = (id: keyof typeof theirs) => world.start(`their ${id}`, { id, listen: theirs[id], peers: theirs });
    // Start n1 and n2 of the other deployment. Its n3 stays down, so that deployment cannot bootstrap yet.
    await start("n1");
    await start("n2");
    await world.start("n1", world.flagsWith("n1", { n2: theirs.n2 }));
    await world.start("n3");
    const before = world.image("their n2");
    await world.simulation.sleep(5_000);
    assertEquals(world.ledClusters.size, 0);
    assertMatch(world.status("n1")?.waiting ?? "", /n2 refuses: the address for n1 in its --peers does not reach n1#/);
    assertEquals(world.image("their n2"), before, "no trace on disk");
    world.kill("n1");
    await world.start("n2");
    await world.start("n1", world.flagsWith("n1"));
    await untilBootstrapped(world, "the flag is corrected");
    await start("n3");
    await world.until("their cluster", () => world.ledClusters.size === 2);
    const [ours, other] = [world.status("n2"), world.status("their n2")].map((status) => status?.clusterId);
    assert(ours !== other && ours !== "", `${ours}, ${other}`);
  });
});

/**
 * Starts all nodes, and cuts the power of `victims` as soon as `holder` has persisted a draft (the proposed initial
 * state of the cluster).
 */
async function cutWhenHeld(world: MembersWorld, holder: string, victims: readonly string[]): Promise<void> {
  const held = Promise.withResolvers<void>();
  const { disk } = world.simulation.process(holder);
  // The draft lists all members, and is durable once meta.tmp has been renamed.
  disk.observer = ({ phase, operation }) => {
    if (operation !== "syncDirectory" || phase !== "after" || !disk.list(dataDir).includes("meta")) return;
    if (!new TextDecoder().decode(disk.bytes(dataDir, "meta")).includes("n3#")) return;
    disk.observer = null;
    for (const id of victims) world.kill(id, "power", "none");
    held.resolve();
  };
  void world.startAll();
  await held.promise;
}

Deno.test("if two of three disks are lost while one node holds a draft, the nodes wait for the operator and report why", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await cutWhenHeld(world, "n2", world.names);
    for (const id of ["n1", "n3"]) world.empty(id);
    await world.startAll();
    await world.simulation.sleep(10_000);
    assertEquals(world.leader(), null);
    assertStringIncludes(
      world.status("n1")?.waiting ?? "",
      "n1 and n3 have since lost their disks. If n2 never served clients, move all data directories aside, and start all nodes with empty ones",
    );
    world.kill("n2");
    world.empty("n2");
    await world.start("n2");
    await untilBootstrapped(world, "all start empty");
  });
});

Deno.test("a node that holds a draft enters its cluster even if it is restarted with --join", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    // The founder (n1, which coordinates the bootstrap) is the last node to persist the draft. So n2 already has the
    // draft at that point, but n2 dies before it learns that the bootstrap has succeeded.
    await cutWhenHeld(world, "n1", ["n2"]);
    await world.until("a leader", () => world.leader() !== null);
    const { n1 = "", n2 = "", n3 = "" } = world.peers;
    await world.start("n2", { id: "n2", listen: n2, join: [n1, n3] });
    await untilBootstrapped(world, "n2 joins");
  });
});
