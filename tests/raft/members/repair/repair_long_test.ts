/**
 * A node repairs damaged entries in its log by fetching them from other nodes. These tests check a sample of the damage
 * patterns that `deno task sim:repair-patterns` covers. They also check the limits of a repair.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { dial } from "../../../../raft/wire/dial.ts";
import { anonymousHello } from "../../../../raft/wire/hello.ts";
import { wireLimits } from "../../../../raft/wire/limits.ts";
import { entryPlaces, withDamagedEntries } from "../../../support/entry_damage.ts";
import { addPatterns, runPatterns } from "./patterns.ts";
import { MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

Deno.test("an entry is recovered if one of three nodes has an intact copy, and otherwise a majority of the nodes refuses to start", async () => {
  const plain = await runPatterns(1, false, 5, 41);
  console.log(`${plain.patterns} patterns, ${plain.repaired} repaired, ${plain.refused} refused`);
  assertEquals(plain.violations, []);
  assertEquals(plain.repaired + plain.refused, plain.patterns, "each node keeps its member id");
  assert(plain.repaired > 40 && plain.refused > 30, JSON.stringify(plain));
  const varied = [];
  for (let seed = 2; seed < 8; seed++) varied.push(await runPatterns(seed, true, seed * 31, 411));
  const { violations, patterns } = addPatterns(varied);
  console.log(`${patterns} patterns on clusters with varied terms`);
  assertEquals(violations, []);
});

/**
 * Starts a cluster, appends entries, and stops the cluster. Then corrupts entries on each node in `damage`, which maps
 * the node to a function that receives the last log index and returns the indexes to corrupt.
 */
async function damagedWorld(
  world: MembersWorld,
  damage: Readonly<Record<string, (last: number) => readonly number[]>>,
): Promise<{ readonly expected: string; readonly memberIds: readonly (string | undefined)[] }> {
  let expected = "";
  await world.bootstrap();
  await using clerk = world.clerk();
  for (let at = 0; at < 6; at++) {
    await clerk.append("log", `${at} `);
    expected += `${at} `;
  }
  await world.simulation.sleep(1_000);
  const memberIds = world.names.map((id) => world.status(id)?.memberId);
  for (const id of world.names) world.kill(id);
  for (const [id, which] of Object.entries(damage)) {
    const { disk } = world.simulation.process(id);
    const image = disk.image(dataDir);
    const places = entryPlaces(image);
    const damaged = which(Math.max(...places.keys())).map((index) => places.get(index)).filter((place) =>
      place !== undefined
    );
    disk.restore(dataDir, withDamagedEntries(image, damaged));
  }
  return { expected, memberIds };
}

Deno.test("three nodes with different damaged entries repair each other without a quorum, and report the repair", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { expected, memberIds } = await damagedWorld(world, {
      n1: (last) => [last],
      n2: (last) => [last - 1, last - 2],
      n3: (last) => [1, last - 3],
    });
    await world.startAll();
    assertEquals([...world.refusals], []);
    assertEquals(await world.values("log"), world.names.map(() => expected));
    assertEquals(world.names.map((id) => world.status(id)?.memberId), memberIds);
    for (const id of world.names) {
      assert(world.reports.some((line) => line.startsWith(`${id}: `) && /repaired with copies from n\d/.test(line)));
      const files = world.simulation.process(id).disk.list(dataDir);
      assert(files.some((name) => /^damaged-\d+-wal-/.test(name)), files.join(", "));
    }
  }, { timeoutMs: 600_000 });
});

Deno.test("a node under repair neither votes nor serves, reports why, and provides its intact entries to other nodes", async () => {
  const world = new MembersWorld(2);
  await world.simulation.run(async () => {
    const { expected, memberIds: [n1 = "", n2 = ""] } = await damagedWorld(world, {
      n1: (last) => [last],
      n2: (last) => [last - 1],
    });
    // n3 stays down. n1 and n2 each have what the other lacks, and neither may start before it is repaired.
    void world.start("n1");
    await world.simulation.sleep(3_000);
    assertEquals(world.status("n1"), null);
    const client = world.simulation.process("client").start();
    const peer = { ...anonymousHello, role: "peer", nodeId: n2, targetNodeId: n1 } as const;
    for (const hello of [anonymousHello, peer]) {
      const outcome = await dial(client.network, world.peers.n1 ?? "", {
        hello,
        clock: client.clock,
        limits: wireLimits,
        timeoutMs: 1_000,
      });
      assert(outcome.kind === "refused" && outcome.reply?.errorCode === "repairing", JSON.stringify(outcome));
      assertMatch(outcome.reason, /n1 is repairing its log\. Missing: entry \d+ of \d+/);
    }
    await world.start("n2");
    await world.until("a leader of the two", () => world.leader() !== null);
    await using both = world.clerk(["n1", "n2"]);
    assertEquals(String(await both.get("log")), expected);
  }, { timeoutMs: 600_000 });
});

Deno.test("nodes that all lost the same entry refuse to start, report the entry and the nodes they asked, and change no files", async () => {
  const world = new MembersWorld(3);
  await world.simulation.run(async () => {
    await damagedWorld(world, { n1: (last) => [last - 1], n2: (last) => [last - 1], n3: (last) => [last - 1] });
    const { disk } = world.simulation.process("n2");
    const before = disk.image(dataDir);
    await world.startAll();
    for (const id of world.names) {
      const { message } = world.refusals.get(id) ?? new Error("it started");
      assertMatch(message, /wal-\d+\.log is damaged at offset \d+/);
      assertMatch(
        message,
        /entry \d+ may be committed and no intact copy was found: n\d, n\d answered but cannot help/,
      );
      assertStringIncludes(message, `balsa disk verify ${dataDir}`);
    }
    const after = disk.image(dataDir);
    for (const [name, bytes] of before) if (name !== "lock") assertEquals(after.get(name), bytes, name);
  }, { timeoutMs: 600_000 });
});
