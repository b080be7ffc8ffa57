/** The invariants of non-voters (`raft/members/leader/next_membership.ts`) in a simulated cluster. */
import { assert, assertEquals, assertGreater, assertLess, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError, MembersError } from "../../../../mod.ts";
import { restoreBackup } from "../../../../raft/rsm/admin/backup.ts";
import { adoptDataDirectory, recoverDataDirectory } from "../../../../raft/rsm/admin/disk.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { openSnapshot } from "../../../../raft/common/encoding/snapshot_header.ts";
import { fetchView } from "../../../../raft/rsm/service/client/view_fetch.ts";
import { syncMarkerName } from "../../../../raft/storage/file_names.ts";
import { maxListedNonVoters } from "../../../../raft/wire/limits.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { entryPlaces } from "../../../support/entry_damage.ts";
import { type NonVoterWorld } from "../../../support/non_voter_world.ts";
import { testWorld as test } from "./test_world.ts";
import { flipBit } from "../../../support/simulated_disks.ts";

const four = ["r1", "r2", "r3", "r4"];

async function timeOf(world: NonVoterWorld, action: () => Promise<unknown>): Promise<number> {
  const startedMs = world.simulation.nowMs;
  await action();
  return world.simulation.nowMs - startedMs;
}

async function refusalOf(call: Promise<unknown>): Promise<string> {
  const { message, outcome } = await assertRejects(() => call, MembersError);
  assertEquals(outcome, "notDone", message);
  return message;
}

async function addressOf(world: NonVoterWorld, name: string, servers = world.addresses): Promise<string | undefined> {
  const { members } = await world.members(20_000, servers).list();
  return members.find((member) => member.name === name)?.address;
}

/** Runs an operator's command on the directory of a stopped node. */
async function offline(world: NonVoterWorld, machine: string, command: typeof adoptDataDirectory) {
  const decided = await command(dataDir, world.simulation.process(machine).start());
  world.kill(machine);
  return decided;
}

// Quorums.

test("they commit no write, confirm no read and elect no leader", {}, async (world, simulation) => {
  await world.addNonVoters(...four);
  const leader = world.leader()!;
  const clerk = world.client("client", { timeoutMs: 3_000 }, [world.address(leader)]);
  await clerk.put("k", "before");
  const { commitIndex } = world.server(leader).status();
  for (const id of world.ids) if (id !== leader) world.kill(id);
  await Promise.all([assertRejects(() => clerk.put("k", "after"), ClerkError), assertRejects(() => clerk.get("k"))]);
  await simulation.sleep(5_000);
  assertEquals([world.leader(), world.server(leader).status().commitIndex], [null, commitIndex]);
});

test("their clocks do not move cluster time", {}, async (world, simulation) => {
  for (const name of four) simulation.process(name, { wallOffsetMs: 3_600_000 });
  await world.addNonVoters(...four);
  await world.client().put("k", "v", { ttlMs: 600_000 });
  await simulation.sleep(40_000);
  assertEquals(await world.client().get("k"), "v");
  for (const id of world.ids) assertEquals(world.server(id).status().concerns, []);
  assertStringIncludes(world.server("r1").status().concerns.join(), "clock is 3600.0 s ahead");
});

test("a voter with an uncertain last write does not wait for dead ones", {}, async (world, simulation) => {
  await world.addNonVoters(...four);
  for (const name of four) world.kill(name);
  const victim = world.ids.find((id) => id !== world.leader())!;
  const { disk } = simulation.process(victim);
  await simulation.sleep(2_000);
  const marker = disk.bytes(dataDir, syncMarkerName).slice();
  await world.members().remove("r4");
  await simulation.sleep(100);
  world.kill(victim);
  const { file, offset } = [...entryPlaces(disk.image(dataDir)).values()].at(-1)!;
  disk.overwrite(dataDir, syncMarkerName, marker);
  flipBit(disk, dataDir, file, offset, 0);
  const events: string[] = [];
  const tookMs = await timeOf(world, () => world.start(victim, { onEvent: ({ message }) => events.push(message) }));
  assertStringIncludes(events.join("\n"), "perhaps the last write");
  assertLess(tookMs, 1_000);
});

// The mark.

test("only promote gives one a vote, and no voter is demoted", {}, async (world) => {
  await world.addNonVoters("r1", "r2");
  const members = world.members();
  assertEquals(await world.lastingRoles(), "n1 n2 n3 r1! r2!");
  assertStringIncludes(await refusalOf(members.add("r1", world.address("r1"))), "balsa member promote r1");
  assertStringIncludes(await refusalOf(members.lead("r1")), "r1 is a non-voter");
  assertStringIncludes(await refusalOf(members.add("n2", world.address("n2"), { voter: false })), "remove it first");
  assertStringIncludes(await refusalOf(members.promote("n2")), "n2 is already a voter");
  await members.promote("r1");
  assertEquals(await world.roles(), "n1 n2 n3 r1 r2!");
  await members.lead("r1");
  await members.remove("r2");
  await members.add("r2", world.address("r2"));
  assertEquals(await world.roles(), "n1 n2 n3 r1 r2");
  await members.remove("n3");
  await members.add("n3", world.address("n3"), { voter: false });
  assertEquals(await world.lastingRoles(), "n1 n2 n3! r1 r2");
});

test("one that is promoted while it is down votes once it is back", {}, async (world) => {
  await world.addNonVoters("r1");
  world.kill("r1");
  assertEquals((await assertRejects(() => world.members(2_000).promote("r1"), MembersError)).outcome, "unknown");
  assertEquals(await world.roles(), "n1 n2 n3 r1?");
  await world.join("r1");
  assertEquals(await world.lastingRoles(), "n1 n2 n3 r1");
});

test("the mark survives snapshots, a restart of all nodes, and --peers", { maxRaftState: 2_000 }, async (world) => {
  await world.addNonVoters("r1");
  const { commitIndex } = world.server("r1").status();
  const clerk = world.client();
  await world.until("snapshots that cover the change", async () => {
    await clerk.put("k", "v".repeat(500));
    return [...world.servers.values()].every((server) => server.status().snapshotIndex > commitIndex);
  });
  const peers = { ...world.peers, r1: world.address("r1") };
  for (const id of Object.keys(peers)) world.kill(id, "power");
  await Promise.all(Object.keys(peers).map((id) => world.start(id, { peers })));
  assertEquals(await world.lastingRoles(), "n1 n2 n3 r1!");
});

test("the mark survives new disks and addresses, and a voter's replacement votes", {}, async (world) => {
  await world.addNonVoters("r1");
  const assertKept = async (machine: string, address: string): Promise<void> => {
    await world.untilReady(machine);
    assertEquals(await world.lastingRoles(), "n1 n2 n3 r1!");
    const listed = (await world.members().list()).members.find(({ name }) => name === "r1");
    assertEquals([listed?.id, listed?.address], [world.server(machine).status().memberId, address]);
  };
  world.loseDisk("r1");
  await world.join("r1");
  await assertKept("r1", world.address("r1"));

  world.kill("r1");
  await world.join("r1", { listen: "127.0.0.1:7101" });
  await assertKept("r1", "127.0.0.1:7101");

  world.kill("r1");
  await world.join("other", { id: "r1" });
  await world.members().move("r1", world.address("other"));
  await assertKept("other", world.address("other"));

  world.loseDisk("n2");
  await world.start("n2");
  await world.untilReady("n2");
  await assertKept("other", world.address("other"));
});

for (const state of ["running", "dead"]) {
  test(`the only voter's new address is recorded beside a ${state} one`, { size: 1 }, async (world) => {
    await world.addNonVoters("r1");
    const listen = "127.0.0.1:7101";
    if (state === "dead") world.kill("r1");
    await world.stop("n1");
    await world.start("n1", { listen, peers: { n1: listen } });
    await world.until("the new address", async () => await addressOf(world, "n1", [listen]) === listen);
    if (state === "dead") await world.join("r1");
    await world.client("client", {}, [listen]).put("k", "v");
    assertEquals(await world.client("reader", {}, [world.address("r1")]).get("k"), "v");
  });
}

test("a leader warns that a preferred one cannot lead", {}, async (world) => {
  await world.addNonVoters("r1");
  const warnings: string[] = [];
  await world.stop("n1");
  await world.start("n1", {
    preferredLeaders: ["n1", "r1"],
    onEvent: ({ event, message }) => void (event === "preferredNotMember" && warnings.push(message)),
  });
  await world.untilReady("n1");
  await world.members().lead("n1");
  await world.until("the warning", () => warnings.length > 0);
  assertEquals(warnings, ['the preferred leader "r1" is a non-voter, and cannot lead']);
});

// The cluster version.

/** Restarts each voter with the current release. */
async function upgrade(world: NonVoterWorld, options = {}): Promise<void> {
  for (const id of world.ids) {
    await world.stop(id);
    await world.start(id, { version: currentVersion, ...options });
    await world.untilReady(id);
  }
}

test("a dead one that blocks an upgrade is named", {}, async (world) => {
  await world.addNonVoters("r1");
  world.kill("r1");
  await upgrade(world, { version: currentVersion + 1 });
  const { members } = await world.members().upgradeStatus();
  assertEquals(members.at(-1), { name: "r1", address: world.address("r1"), version: null, isNonVoter: true });
  assertStringIncludes(await refusalOf(world.members().finishUpgrade()), "the non-voter r1 does not answer");
});

// Nothing waits for them.

const faults: Record<string, (world: NonVoterWorld, name: string) => void> = {
  dead: (world, name) => world.kill(name),
  frozen: (world, name) => world.simulation.process(name).pause(),
  distant: ({ ids, simulation: { network } }, name) => {
    for (const id of ids) {
      network.setLinkLatency(id, name, { minMs: 200, maxMs: 200 });
      network.setLinkLatency(name, id, { minMs: 200, maxMs: 200 });
    }
  },
};

for (const [kind, strike] of Object.entries(faults)) {
  test(`${kind} ones delay no write, change, transfer or shutdown`, { preferredLeaders: four }, async (world) => {
    await world.addNonVoters(...four);
    await world.join("n4");
    const [clerk, members] = [world.client(), world.members()];
    await clerk.put("k", "0");
    for (const name of four) strike(world, name);
    assertLess(await timeOf(world, () => clerk.put("k", "1")), 50);
    assertLess(await timeOf(world, () => members.add("n4", world.address("n4"))), 1_500);
    assertLess(await timeOf(world, () => members.remove("n4")), 200);
    assertLess(await timeOf(world, () => members.lead()), 200);
    await world.simulation.sleep(15_000);
    for (const id of world.ids) assertEquals(world.server(id).status().notReady, "");
    const leader = world.leader()!;
    assert(world.ids.includes(leader));
    assertLess(await timeOf(world, () => world.stop(leader)), 300);
    assertLess(await timeOf(world, () => clerk.put("k", "2")), 200);
  });
}

test("a client whose leader falls silent does not ask frozen ones", {}, async (world, simulation) => {
  await world.addNonVoters(...four);
  const leader = world.leader()!;
  const clerk = world.client("client", {}, [leader, ...four].map((id) => world.address(id)));
  // A client learns who votes from the status that it requests every few seconds.
  await clerk.put("k", "0");
  for (let second = 0; second < 12; second++) await simulation.sleep(1_000).then(() => clerk.put("k", "0"));
  for (const name of [leader, ...four]) simulation.process(name).pause();
  assertLess(await timeOf(world, () => clerk.put("k", "1")), 1_200);
});

/** Freezes four non-voters, and kills the leader and a second voter, which returns after `outageMs`. */
function beginOutage(world: NonVoterWorld, outageMs: number): void {
  const leader = world.leader()!;
  const other = world.ids.find((id) => id !== leader)!;
  for (const name of four) world.simulation.process(name).pause();
  for (const id of [leader, other]) world.kill(id);
  void world.simulation.sleep(outageMs).then(() => world.start(other));
}

const searchers: Record<string, (world: NonVoterWorld) => Promise<() => Promise<unknown>>> = {
  async "a client of all voters"(world) {
    await world.addNonVoters(...four);
    const clerk = world.client();
    await clerk.put("k", "0");
    return () => clerk.put("k", "1");
  },
  async "a client of the leader, idle since before they were added,"(world) {
    const clerk = world.client("client", {}, [world.address(world.leader()!)]);
    await clerk.put("k", "0");
    await world.addNonVoters(...four);
    return () => clerk.put("k", "1");
  },
  async "a client that lists them"(world) {
    await world.addNonVoters(...four);
    const clerk = world.client("client", {}, [...world.ids, ...four].map((id) => world.address(id)));
    await clerk.put("k", "0");
    return () => clerk.put("k", "1");
  },
  async "an operator's client"(world) {
    await world.addNonVoters(...four);
    const members = world.members();
    await members.list();
    return () => members.list();
  },
};

for (const [who, prepare] of Object.entries(searchers)) {
  test(`${who} does not wait for frozen ones after an outage`, {}, async (world) => {
    const call = await prepare(world);
    beginOutage(world, 2_000);
    // An election and a pause between two rounds take up to a second. A frozen node would add at least one more.
    assertLess(await timeOf(world, call), 3_500);
  });
}

test("a client reads from one that it was not given when all voters are down", {}, async (world, simulation) => {
  await world.addNonVoters("r1");
  const clerk = world.client();
  await clerk.put("k", "v");
  await simulation.sleep(500);
  for (const id of world.ids) world.kill(id);
  assertEquals(await clerk.get("k", { consistency: "stale" }), "v");
});

test("clients connect although the addresses of all would not fit a handshake", { size: 1 }, async (world) => {
  for (let count = 1; count <= 45; count++) {
    await world.join(`r${count}`, { listen: `${"replica.".repeat(10)}example:${8_000 + count}`, insecure: true });
    await world.members().add(`r${count}`, world.address(`r${count}`), { voter: false });
  }
  await world.client().put("k", "v");
  assertEquals(await world.client("reader", {}, [world.address("r45")]).get("k"), "v");
});

test("a client watches at the one it was given, although no handshake lists it", { size: 1 }, async (world) => {
  const names = Array.from({ length: maxListedNonVoters + 1 }, (_, at) => `r${10 + at}`);
  const last = names.at(-1)!;
  await world.addNonVoters(...names);
  const clerk = world.client("reader", {}, [world.address(last)]);
  await clerk.get("k");
  // The next answer makes the client fetch the complete member list.
  await world.simulation.sleep(6_000);
  await clerk.get("k");
  await clerk.put("k", "v");
  const connections = (): number => world.server(last).status().connections;
  await world.until("the client to move to the leader", () => connections() === 0);
  await using watch = clerk.watch({ key: "k" });
  await watch.started;
  assertEquals(connections(), 1);
});

test("a distant one is added under steady writes", {}, async (world) => {
  await world.join("r1");
  for (const id of world.ids) world.simulation.network.setLinkLatency(id, "r1", { minMs: 40, maxMs: 40 });
  const clerk = world.client();
  let isWriting = true;
  const writing = (async () => {
    while (isWriting) await clerk.put("k", "v");
  })();
  await world.members(5_000).add("r1", world.address("r1"), { voter: false }).finally(() => isWriting = false);
  await writing;
});

test("a frozen one pins no log, and catches up later", { maxRaftState: 20_000 }, async (world, simulation) => {
  await world.addNonVoters("r1");
  simulation.process("r1").pause();
  await simulation.sleep(1_000);
  const clerk = world.client();
  const usedAfterWrites = async (): Promise<number> => {
    for (let count = 0; count < 300; count++) await clerk.put("k", "v".repeat(10_000));
    return simulation.process(world.leader()!).disk.usedBytes;
  };
  const usedBytes = await usedAfterWrites();
  assertLess(await usedAfterWrites(), usedBytes + 500_000);
  await clerk.put("k", "last");
  simulation.process("r1").resume();
  assertEquals(await world.client("reader", {}, [world.address("r1")]).get("k"), "last");
});

// What they serve.

test("one serves reads and watches, and keeps a durable copy", {}, async (world) => {
  await world.client().put("k", "1");
  await world.addNonVoters("r1");
  await world.untilReady("r1");
  const reader = world.client("reader", {}, [world.address("r1")]);
  for (const id of world.ids) world.simulation.network.block("reader", id);
  assertEquals([await reader.get("k"), await reader.get("k", { consistency: "stale" })], ["1", "1"]);
  const { role, isNonVoter } = await reader.status(world.address("r1"));
  assertEquals([role, isNonVoter], ["follower", true]);
  const { peers } = await world.client().status(world.address("n1"));
  assertEquals(peers.filter((peer) => peer.isNonVoter).map(({ id }) => id), ["r1"]);

  await using watch = reader.watch({ key: "k" });
  await watch.started;
  await world.client().put("k", "2");
  for await (const event of watch) {
    assertEquals(event.key, "k");
    break;
  }
  await world.simulation.sleep(1_000);
  const { lastApplied } = world.server("r1").status();
  world.kill("r1", "power");
  assertEquals((await offline(world, "r1", adoptDataDirectory)).lastIndex, lastApplied);
});

test("one is added to a full store, serves it, and is promoted", { quotaBytes: 2 ** 20 }, async (world) => {
  const clerk = world.client();
  const value = "v".repeat(100_000);
  const fill = async (): Promise<void> => {
    for (let count = 0; count < 20; count++) await clerk.put(`k${count}`, value);
  };
  assertEquals((await assertRejects(fill, ClerkError)).code, "storeFull");
  await world.addNonVoters("r1");
  await world.untilReady("r1");
  assertEquals(await world.client("reader", {}, [world.address("r1")]).get("k0"), value);
  await world.members().promote("r1");
  assertEquals(await world.roles(), "n1 n2 n3 r1");
});

// Disasters.

test("the only voter does not bootstrap again after losing its disk", { size: 1 }, async (world, simulation) => {
  await world.addNonVoters("r1");
  for (const downMs of [1_000, 1_300, 1_600, 1_900]) {
    world.loseDisk("n1");
    await simulation.sleep(downMs);
    const starting = world.start("n1");
    await simulation.sleep(5_000);
    assertStringIncludes((await starting).status().waiting, "r1 at");
    assertEquals(world.leader(), null);
  }
});

test("recovery makes one the only voter, and keeps no mark", {}, async (world, simulation) => {
  await world.addNonVoters("r1", "r2");
  await world.client().put("k", "kept");
  await simulation.sleep(500);
  world.kill("r1");
  await world.client().put("k", "lost");
  for (const id of [...world.ids, "r2"]) world.loseDisk(id);
  assertEquals((await offline(world, "r1", recoverDataDirectory)).nonVoters, ["r1", "r2"]);
  await world.join("r1");
  assertEquals(await world.client("reader", {}, [world.address("r1")]).get("k"), "kept");
  const { voters, learners, nonVoters } = world.server("r1").service.node.status().configuration;
  assertEquals([voters.length, learners, nonVoters], [1, [], undefined]);
  await world.join("n1", { join: [world.address("r1")] });
  await world.join("r2", { join: [world.address("r1")] });
  const members = world.members(20_000, [world.address("r1")]);
  for (const name of ["n1", "r2"]) await members.add(name, world.address(name));
  assertEquals(await world.roles(), "n1 r1 r2");
});

test("adopting a copy keeps the mark, but recovers the only voter", { size: 1 }, async (world, simulation) => {
  await world.addNonVoters("r1");
  await world.client().put("k", "v");
  const { clusterId } = world.server("n1").status();
  const adoptCopy = async (machine: string): Promise<void> => {
    await world.stop(machine);
    const { disk } = simulation.process(machine);
    disk.restore(dataDir, disk.image(dataDir), true);
    await offline(world, machine, adoptDataDirectory);
  };
  await adoptCopy("r1");
  await world.join("r1");
  await world.untilReady("r1");
  assertEquals(await world.lastingRoles(), "n1 r1!");

  await adoptCopy("n1");
  await world.start("n1");
  assertEquals(await world.lastingRoles(), "n1");
  assert(world.server("n1").status().clusterId !== clusterId);
  assertStringIncludes(world.server("r1").status().waiting, "these nodes are in two clusters");
  assertEquals(await world.client("reader").get("k"), "v");
});

test("a backup from one restores a cluster of voters", { size: 1 }, async (world, simulation) => {
  await world.addNonVoters("r1");
  await world.client().put("k", "v");
  const { node, chunks } = await fetchView([world.address("r1")], world.platform());
  assertEquals(node.id, "r1");
  const parts = await Array.fromAsync(chunks, (chunk) => chunk.slice());
  const read = async function* (): AsyncGenerator<Uint8Array> {
    yield* parts;
  };
  const { header: { applied: last, clusterTimeMs } } = await openSnapshot(read());
  assertGreater(last.index, 0);
  const info = { clusterName: node.clusterName, clusterId: node.clusterId, last, clusterTimeMs, bytes: 0 };
  const peers = { ...world.peers, r1: world.address("r1") };
  for (const id of ["n1", "r1"]) world.loseDisk(id);
  await restoreBackup({ info, chunks: read }, { id: "n1", peers, dataDir, platform: simulation.process("n1").start() });
  world.kill("n1");
  await Promise.all(["n1", "r1"].map((id) => world.start(id, { peers })));
  await world.untilReady("r1");
  assertEquals(await world.roles(), "n1 r1");
  assertEquals(await world.client("reader").get("k"), "v");
});
