/**
 * Tests of lost disks, damaged logs and outdated copies of a data directory. If a node starts with an empty directory
 * at a member's address, it replaces that member without an operator. A node refuses to start from an outdated copy. No
 * acknowledged write is lost. If no quorum is left, no data is modified.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertNotEquals, assertStringIncludes } from "@std/assert";
import { StorageError } from "../../../../raft/mod.ts";
import { flushDelayMs } from "../../../../raft/storage/sync_marker.ts";
import type { DirectoryImage } from "../../../../raft/testing/mod.ts";
import { entryPlaces, withDamagedEntries } from "../../../support/entry_damage.ts";
import { at, MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

/** Damages a stopped node's disk, then does what an operator would do until the node runs again. */
type Disaster = (world: MembersWorld, id: string, backup: DirectoryImage) => Promise<void>;

const emptied: Disaster = async (world, id) => {
  world.empty(id);
  await world.start(id);
};

const restored: Disaster = async (world, id, backup) => {
  world.simulation.process(id).disk.restore(dataDir, backup, true);
  const before = world.image(id);
  await world.start(id);
  const error = world.refusals.get(id);
  assert(error instanceof StorageError && error.code === "copied", `${id} was not refused: ${error}`);
  assertStringIncludes(
    error.message,
    `may lack what ${id} has acknowledged since. If this copy is the newest state`,
  );
  assertStringIncludes(error.message, `balsa disk adopt ${dataDir}`);
  assertEquals(withoutLock(world.image(id)), withoutLock(before), "nothing in a refused copy is changed");
  await emptied(world, id, backup);
};

const flipped: Disaster = async (world, id) => {
  const { disk } = world.simulation.process(id);
  const image = disk.image(dataDir);
  const places = [...entryPlaces(image).values()];
  const place = places[Math.floor(places.length / 2)];
  if (place !== undefined) disk.restore(dataDir, withDamagedEntries(image, [place]));
  await world.start(id);
};

function withoutLock(image: DirectoryImage): DirectoryImage {
  return new Map([...image].filter(([name]) => name !== "lock"));
}

const disasters: readonly (readonly [string, Disaster])[] = [
  ["an empty disk rejoins under a new member id", emptied],
  ["an older copy of its directory is refused, and rejoins once the directory is emptied", restored],
  ["a flipped bit in its log keeps its member id", flipped],
];

for (const [what, disaster] of disasters) {
  for (const victimLeads of [false, true]) {
    Deno.test(`a ${victimLeads ? "leader" : "follower"} that comes back with ${what}`, async () => {
      for (let seed = 1; seed <= 5; seed++) {
        const world = new MembersWorld(seed);
        await world.simulation.run(() => strike(world, disaster, victimLeads, `seed ${seed}`), { timeoutMs: 600_000 });
      }
    });
  }
}

/** Applies a disaster to one of three nodes while a client appends, and checks that nothing else is affected. */
async function strike(world: MembersWorld, disaster: Disaster, victimLeads: boolean, what: string): Promise<void> {
  await world.bootstrap();
  let expected = await world.append(0, 5);
  const leader = world.leader() ?? "";
  const victim = victimLeads ? leader : world.names.find((id) => id !== leader) ?? "";
  // Stop the node first, so that the copy is consistent, like a real backup.
  world.kill(victim);
  const backup = world.image(victim);
  await world.start(victim);
  expected += await world.append(5, 20);
  await world.untilMember(victim);
  await world.untilCaughtUp(victim);
  const former = world.status(victim)?.memberId ?? "";
  // Wait for the node to flush its sync marker, the file that records which batches are durable. Until then, damage to
  // the last batch would look like an unfinished write.
  await world.simulation.sleep(2 * flushDelayMs);
  world.kill(victim);
  const appends = world.append(25, 20);
  await disaster(world, victim, backup);
  await world.untilMember(victim);
  expected += await appends;
  const memberId = world.status(victim)?.memberId ?? "";
  if (disaster === flipped) assertEquals(memberId, former, what);
  else {
    assertNotEquals(memberId, former, what);
    assertMatch(memberId, new RegExp(`^${victim}#`), what);
    for (const id of world.names) {
      await world.until(`${id} to know the voters`, () => !world.configuration(id).voters.includes(former));
    }
  }
  assertEquals(await world.values("log"), world.names.map(() => expected), what);
  // The victim counts towards the quorum again, so the cluster continues with only the victim and one other node.
  const other = world.names.find((id) => id !== victim && id !== world.leader()) ?? "";
  world.kill(other);
  expected += await world.append(45, 5);
  await world.start(other);
  assertEquals(await world.values("log"), world.names.map(() => expected), what);
}

Deno.test("an emptied node does not vote for a candidate that lacks entries from the emptied node's old disk", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const world = new MembersWorld(seed);
    await world.simulation.run(async () => {
      await world.bootstrap();
      world.kill("n2");
      // Only n1 and n3 get the next entries.
      const expected = await world.append(0, 10);
      world.kill("n1");
      world.kill("n3");
      world.empty("n3");
      await Promise.all([world.start("n2"), world.start("n3")]);
      await world.hasNoLeaderFor(20_000);
      assertMatch(
        world.status("n3")?.waiting ?? "",
        /^n3 waits: cluster balsa \(n1, n2, n3\) has no leader\. Start more/,
      );
      await world.start("n1");
      await world.untilMember("n3");
      assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
    }, { timeoutMs: 600_000 });
  }
});

Deno.test("a node that is emptied at each start adds at most one learner, and does not affect the other nodes", async () => {
  const world = new MembersWorld(1);
  const random = world.simulation.random.stream("restarts");
  await world.simulation.run(async () => {
    await world.bootstrap();
    if (world.leader() === "n3") assertEquals((await world.change("n3", "lead", "n1")).kind, "done");
    let expected = "";
    for (let start = 0; start < 50; start++) {
      world.kill("n3", "process");
      world.empty("n3");
      await world.start("n3");
      await world.simulation.sleep(random.between(0, 1_500));
      expected += await world.append(start, 1);
      const { voters, learners } = world.configuration(world.leader() ?? "");
      assert(voters.length === 3 && learners.length <= 1, `${voters}; ${learners}`);
    }
    await world.untilMember("n3");
    assertEquals(await world.values("log"), world.names.map(() => expected));
  }, { timeoutMs: 600_000 });
});

Deno.test("two empty nodes with new names cannot form a quorum with the only survivor, and overwrite nothing", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const expected = await world.append(0, 10);
    for (const id of world.names) world.kill(id);
    const peers = { n3: world.peers.n3 ?? "", n4: at(7004), n5: at(7005) };
    await Promise.all(Object.entries(peers).map(([id, listen]) => world.start(id, { id, listen, peers })));
    await world.hasNoLeaderFor(20_000);
    for (const id of ["n4", "n5"]) {
      assertStringIncludes(world.status(id)?.waiting ?? "", "has no leader. Start more of its members");
    }
    await world.start("n1");
    assertEquals(await world.values("log", ["n1", "n3"]), [expected, expected]);
  }, { timeoutMs: 600_000 });
});

Deno.test("a damaged single-node cluster refuses to start", async () => {
  const world = new MembersWorld(1, 1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    await world.append(0, 10);
    world.kill("n1");
    await flipped(world, "n1", new Map());
    const { message } = world.refusals.get("n1") ?? new Error("it started");
    assertMatch(message, /wal-\d+\.log is damaged at offset \d+/);
    assertStringIncludes(message, "There is no other member to repair it from");
  }, { timeoutMs: 600_000 });
});

Deno.test("no append is lost or duplicated when a minority of the nodes repeatedly suffers disk failures", async () => {
  let repairs = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const world = new MembersWorld(seed, seed % 3 === 0 ? 5 : 3);
    const random = world.simulation.random.stream("disasters");
    await world.simulation.run(async () => {
      await world.bootstrap();
      let isDone = false;
      let expected = "";
      const client = (async () => {
        const clerk = world.clerk();
        for (let word = 0; !isDone; word++) {
          await clerk.append("log", `${word} `);
          expected += `${word} `;
          await world.simulation.sleep(random.between(1, 50));
        }
      })();
      const backups = new Map<string, DirectoryImage>();
      for (let round = 0; round < 6; round++) {
        const victim = random.pick(world.names);
        world.kill(victim, random.pick(["power", "process"] as const));
        const backup = backups.get(victim);
        const possible = backup === undefined ? disasters.filter(([, one]) => one !== restored) : disasters;
        const [, disaster] = random.pick(possible);
        const isSpared = random.chance(0.3);
        if (isSpared) backups.set(victim, world.image(victim));
        else repairs++;
        await world.simulation.sleep(random.between(0, 3_000));
        await (isSpared ? world.start(victim) : disaster(world, victim, backup ?? new Map()));
        await world.simulation.sleep(random.between(0, 500));
        if (random.chance(0.3)) {
          // Also crash the victim while it is rejoining.
          world.kill(victim);
          await world.start(victim);
        }
        for (const id of world.names) await world.untilMember(id);
      }
      isDone = true;
      await client;
      assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
    }, { timeoutMs: 3_600_000 });
  }
  assert(repairs >= 40, `only ${repairs} repairs`);
});

/** Appends an incomplete record to the log of a stopped node, as a power failure during a write does. */
function tearLog(world: MembersWorld, id: string): void {
  const image = new Map(world.image(id));
  const [segment = ""] = [...image.keys()].filter((name) => name.startsWith("wal-")).sort().reverse();
  const log = image.get(segment) ?? new Uint8Array();
  world.simulation.process(id).disk.restore(dataDir, image.set(segment, Uint8Array.of(...log, ...log.slice(-40, -20))));
}

Deno.test("a bare majority elects a leader within a few election timeouts, even if one node cannot tell whether its log tail is torn or damaged", async () => {
  const timeoutMs = 100;
  for (let seed = 1; seed <= 5; seed++) {
    const world = new MembersWorld(seed, 3, { tickMs: timeoutMs / 10, electionTimeoutTicks: 10 });
    await world.simulation.run(async () => {
      await world.bootstrap();
      const leader = world.leader() ?? "";
      const [victim = "", other = ""] = world.names.filter((id) => id !== leader);
      world.kill(other, "process");
      // Let the sync marker catch up now. The power fails before the next flush of the marker, so the marker will not
      // record the following appends as durable.
      await world.simulation.sleep(2 * flushDelayMs);
      let expected = await world.append(0, 2);
      world.kill(victim, "power", "none");
      tearLog(world, victim);
      await world.until("no node to lead", () => world.leader() === null);
      const startedMs = world.simulation.nowMs;
      await world.start(victim);
      await world.until("a leader again", () => world.leader() !== null);
      const timeouts = (world.simulation.nowMs - startedMs) / timeoutMs;
      assert(timeouts < 10, `seed ${seed}: a node leads after ${timeouts} election timeouts`);
      assert(world.reports.some((line) => line.startsWith(`${victim}: `) && line.includes("perhaps the last write")));
      expected += await world.append(5, 1);
      await world.start(other);
      assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
    }, { timeoutMs: 600_000 });
  }
});

Deno.test("a node with a torn log forms a majority with one other node, even if that node has compacted the entries after the tear", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const leader = world.leader() ?? "";
    const [victim = "", other = ""] = world.names.filter((id) => id !== leader);
    await world.untilCaughtUp(victim);
    await world.simulation.sleep(2 * flushDelayMs);
    let expected = await world.append(0, 2);
    await world.untilCaughtUp(victim);
    world.kill(victim, "power", "none");
    tearLog(world, victim);
    expected += await world.append(2, 1_500);
    // The others move on to a later term, in which the victim might have voted.
    const tornTerm = world.status(leader)?.term ?? 0;
    world.kill(leader, "process");
    await world.start(leader);
    await world.untilCaughtUp(leader);
    const laterTerm = world.status(leader)?.term ?? 0;
    assert(laterTerm > tornTerm);
    world.kill(other, "process");
    await world.until("no node to lead", () => world.leader() === null);

    await world.start(victim);
    assertEquals(world.refusals.get(victim), undefined);
    assertEquals(world.status(victim)?.term, laterTerm);
    assert(world.reports.some((line) => line.startsWith(`${victim}: `) && line.includes("has compacted the entries")));
    assertEquals(await world.values("log", [leader, victim]), [expected, expected]);
  }, { timeoutMs: 600_000 });
});

Deno.test("a node with a torn log refuses to start if the only other copy of its last write is damaged", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const leader = world.leader() ?? "";
    const [victim = "", stale = ""] = world.names.filter((id) => id !== leader);
    world.kill(stale, "process");
    await world.simulation.sleep(2 * flushDelayMs);
    await world.append(0, 2);
    world.kill(victim, "power", "none");
    const earlier = world.image(victim);
    await world.start(victim);
    await world.append(2, 3);
    await world.simulation.sleep(2 * flushDelayMs);
    const committed = world.status(world.leader() ?? "")?.commitIndex ?? 0;
    for (const id of [leader, victim]) world.kill(id, "process");
    // The victim loses entries that it has acknowledged, in a way that looks like a torn write.
    world.simulation.process(victim).disk.restore(dataDir, earlier);
    tearLog(world, victim);
    const places = [...entryPlaces(world.image(leader)).values()].filter(({ id }) => id.index === committed - 1);
    world.simulation.process(leader).disk.restore(dataDir, withDamagedEntries(world.image(leader), places));

    await Promise.all([world.startAll(), world.hasNoLeaderFor(40_000)]);
    assertStringIncludes(world.refusals.get(victim)?.message ?? "", `entry ${committed - 1} may be committed`);
  }, { timeoutMs: 600_000 });
});

/**
 * Makes a former leader acknowledge a write that replaces its own uncommitted entry. Then its power fails and that write
 * is damaged. Only `leader` still has the committed entry; `stale` is stopped and lacks it.
 */
async function damageReplacingWrite(
  world: MembersWorld,
): Promise<{ victim: string; leader: string; stale: string; expected: string }> {
  await world.bootstrap();
  const victim = world.leader() ?? "";
  const others = world.names.filter((id) => id !== victim);
  let expected = await world.append(0, 2);
  for (const id of others) await world.untilCaughtUp(id);
  const clerk = world.clerk([victim]);
  await clerk.put("session", "open");
  const lastIndex = (id: string): number => Math.max(...entryPlaces(world.image(id)).keys());
  const shared = lastIndex(victim);
  for (const id of others) world.kill(id, "process");
  const abandon = new AbortController();
  const uncommitted = clerk.put("uncommitted", "", { signal: abandon.signal }).catch(() => {});
  await world.until("an uncommitted entry", () => lastIndex(victim) > shared);
  abandon.abort();
  await uncommitted;
  world.kill(victim, "process");

  await Promise.all(others.map((id) => world.start(id)));
  await world.until("a new leader", () => world.leader() !== null);
  const leader = world.leader() ?? "";
  const stale = others.find((id) => id !== leader) ?? "";
  await using writer = world.clerk([leader]);
  await writer.put("session", "open");
  world.kill(stale, "process");
  const appending = writer.append("log", "2 ");
  await world.start(victim);
  await appending;
  expected += "2 ";
  world.kill(victim, "power", "none");
  const places = [...entryPlaces(world.image(victim)).values()].filter(({ id }) => id.index > shared);
  world.simulation.process(victim).disk.restore(dataDir, withDamagedEntries(world.image(victim), places.slice(0, 1)));
  return { victim, leader, stale, expected };
}

Deno.test("a node recovers a damaged last write that had replaced its uncommitted entries", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { victim, leader, stale, expected } = await damageReplacingWrite(world);
    // Every member answers the victim, but no leader can replicate the entry again before the only other copy is gone.
    world.kill(leader, "process");
    world.simulation.network.partition([[leader], [stale]]);
    await Promise.all([world.start(leader), world.start(stale)]);
    await world.start(victim);
    world.kill(leader, "process");
    assertEquals(await world.values("log", [victim, stale]), [expected, expected]);
  }, { timeoutMs: 600_000 });
});
