/**
 * Tests `balsa disk` on real files.
 *
 * @module
 */
import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk, KvServer, type KvServerOptions } from "../../../kv/mod.ts";
import type { Entry } from "../../../raft/core/types.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { choosePorts } from "../../../shell/process/local_cluster.ts";
import { runProgram } from "../../../shell/program.ts";
import { RecordedOutput } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

async function run(...words: string[]): Promise<{ exitCode: number; results: string; notes: string }> {
  const output = new RecordedOutput();
  const exitCode = await runProgram(words, output);
  return { exitCode, results: output.results.join("\n"), notes: output.notes.join("\n") };
}

async function startServer(
  dataDir: string,
  flags: Pick<KvServerOptions, "peers" | "join"> = { peers: { n1: "127.0.0.1:0" } },
): Promise<KvServer> {
  return await KvServer.start({ id: "n1", listen: "127.0.0.1:0", dataDir, ...flags });
}

slow.test("balsa disk: verify and inspect report whether a directory is locked, intact, damaged or missing", async () => {
  const parent = await Deno.makeTempDir({ prefix: "balsa-disk-" });
  const directory = `${parent}/n1`;
  try {
    {
      await using server = await startServer(directory);
      const held = await run("disk", "verify", directory);
      assertEquals([held.exitCode, held.results], [1, ""]);
      assertMatch(held.notes, /held by process \d+/);
      assertEquals(server.status().state, "running");
      await using clerk = server.clerk();
      await clerk.put("color", "blue");
    }
    const sound = await run("disk", "verify", directory);
    assertEquals([sound.exitCode, sound.notes], [0, ""]);
    assertMatch(sound.results, /is sound: \d+ records in 1 segment, 0 snapshots, the log ends with entry \d+/);
    const inspected = await run("disk", "inspect", directory);
    assertEquals(inspected.exitCode, 0);
    for (const part of ["member n1#", "hardState", "vote for n1", "the sync marker records batch"]) {
      assertStringIncludes(inspected.results, part);
    }

    const { segments } = JSON.parse((await run("disk", "inspect", "--json", directory)).results);

    const log = `${directory}/wal-000000000001.log`;
    const bytes = await Deno.readFile(log);
    const { offset, bytes: length } = segments[0].records[1];
    bytes[offset + length - 1] = (bytes[offset + length - 1] ?? 0) ^ 1;
    await Deno.writeFile(log, bytes);
    const damaged = await run("disk", "verify", directory);
    assertEquals(damaged.exitCode, 1);
    assertStringIncludes(damaged.results, `damaged  wal-000000000001.log at offset ${offset}: `);
    assertStringIncludes(damaged.results, "Everything can still be read: the next start rewrites the log");
    const asJson = await run("disk", "verify", "--json", directory);
    const { isSound, problems } = JSON.parse(asJson.results);
    assertEquals([asJson.exitCode, isSound, problems[0].offset], [1, false, offset]);
    const inspectedJson = await run("disk", "inspect", "--json", directory);
    assertEquals([inspectedJson.exitCode, JSON.parse(inspectedJson.results).meta.clusterName], [1, "balsa"]);
    assertEquals(await Deno.readFile(log), bytes);

    const entries = segments[0].records.findLast(({ type }: { type: string }) => type === "entries");
    bytes[entries.offset + 34] = (bytes[entries.offset + 34] ?? 0) ^ 1;
    await Deno.writeFile(log, bytes);
    const missing = await run("disk", "inspect", directory);
    assertStringIncludes(missing.results, "There is no other member to repair it from");
    assertMatch(missing.results, /in need of repair: missing: (\d+) \(the log has \1 entries\); term 2 is known/);

    const none = await run("disk", "verify", `${parent}/n2`);
    assertEquals([none.exitCode, none.results], [1, ""]);
    assertStringIncludes(none.notes, `Cannot read directory ${parent}/n2`);
    assertEquals((await run("disk", "verify")).exitCode, 2);
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
});

slow.test("balsa disk recover: reports what would be lost, and recovers only with --accept-loss", async () => {
  const parent = await Deno.makeTempDir({ prefix: "balsa-recover-" });
  const [port1, port2] = choosePorts(0, 2);
  const peers = { n1: `127.0.0.1:${port1}`, n2: `127.0.0.1:${port2}` };
  const start = (id: "n1" | "n2"): Promise<KvServer> =>
    KvServer.start({ id, listen: peers[id], peers, dataDir: `${parent}/${id}` });
  const directory = `${parent}/n1`;
  try {
    {
      await using _n1 = await start("n1");
      await using _n2 = await start("n2");
      await using clerk = new Clerk(Object.values(peers));
      await clerk.put("color", "blue");
      for (const words of [["recover"], ["recover", "--accept-loss"], ["adopt"]]) {
        const held = await run("disk", ...words, directory);
        assertEquals([held.exitCode, held.results], [1, ""]);
        assertMatch(held.notes, /held by process \d+/);
      }
    }
    const meta = await Deno.readFile(`${directory}/meta`);
    const asked = await run("disk", "recover", directory);
    assertEquals([asked.exitCode, asked.results], [2, ""]);
    assertMatch(asked.notes, /^Nothing has been changed\. .* up to entry \d+/);
    assertStringIncludes(asked.notes, "n2 would no longer belong to the cluster");
    assertStringIncludes(asked.notes, `balsa disk recover ${directory} --accept-loss`);
    assertEquals(await Deno.readFile(`${directory}/meta`), meta);

    const recovered = await run("disk", "recover", "--accept-loss", directory);
    assertEquals([recovered.exitCode, recovered.notes], [0, ""]);
    assertMatch(recovered.results, /^n1 is now a single-node cluster\. Everything up to entry \d+ of its log is kept/);
    assertStringIncludes(
      recovered.results,
      `balsa member add n2 ${peers.n2} --servers ${peers.n1}`,
    );
    await using _alone = await start("n1");
    await using clerk = new Clerk([peers.n1]);
    assertEquals(await clerk.get("color"), "blue");
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
});

slow.test("balsa disk: recover and adopt fail without a data directory, and recover fails if the node never joined", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-none-" });
  try {
    for (const words of [["recover"], ["recover", "--accept-loss"], ["adopt"]]) {
      for (const path of [directory, `${directory}/missing`]) {
        const { exitCode, results } = await run("disk", ...words, path);
        assertEquals([exitCode, results], [1, ""], words.join(" "));
      }
    }
    assertEquals(await Array.fromAsync(Deno.readDir(directory)), []);
    await (await startServer(`${directory}/n1`, { join: ["127.0.0.1:1"] }))[Symbol.asyncDispose]();
    for (const words of [["recover"], ["recover", "--accept-loss"]]) {
      assertMatch((await run("disk", ...words, `${directory}/n1`)).notes, /never been in a cluster/);
    }
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("balsa disk adopt: a node can start on a copied directory after it has been adopted", async () => {
  const parent = await Deno.makeTempDir({ prefix: "balsa-adopt-" });
  try {
    await using server = await startServer(`${parent}/n1`);
    await using clerk = server.clerk();
    await clerk.put("color", "blue");
    await server[Symbol.asyncDispose]();
    await Deno.mkdir(`${parent}/copy`);
    for await (const { name } of Deno.readDir(`${parent}/n1`)) {
      await Deno.copyFile(`${parent}/n1/${name}`, `${parent}/copy/${name}`);
    }
    await assertRejects(() => startServer(`${parent}/copy`), Error, "balsa disk adopt");
    const adopted = await run("disk", "adopt", `${parent}/copy`);
    assertEquals([adopted.exitCode, adopted.notes], [0, ""]);
    assertStringIncludes(adopted.results, `${parent}/copy is now the directory of n1, and holds its log up to entry`);
    await using copy = await startServer(`${parent}/copy`);
    await using reader = copy.clerk();
    assertEquals(await reader.get("color"), "blue");
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
});

Deno.test("balsa disk verify: given several directories, it picks the log with the latest term, not the longest log", async () => {
  const parent = await Deno.makeTempDir({ prefix: "balsa-disk-" });
  const fileSystem = (name: string) => new RealFileSystem(`${parent}/${name}`);
  const entry = (index: number, term: number): Entry => ({ kind: "noop", index, term, clusterTimeMs: 0 });
  /** Writes a log with entries 1 and 2 in term 1, followed by `more`. */
  const write = async (name: string, clusterId: string, ...more: Entry[]): Promise<void> => {
    const newMemberId = `${name}#abc`;
    await using storage = await FileStorage.open({
      fileSystem: fileSystem(name),
      clusterName: "balsa",
      newMemberId,
      clock: realClock,
    });
    await storage.meta.update(() => ({ clusterId }));
    const entries = [entry(1, 1), entry(2, 1), ...more];
    const hardState = { currentTerm: entries.at(-1)?.term ?? 0, votedFor: null };
    await storage.write({ hardState, logStart: null, entries });
  };
  try {
    await write("n1", "old", entry(3, 2), entry(4, 2), entry(5, 2));
    await write("n2", "old", entry(3, 3));
    await write("n3", "old");
    await write("n4", "other");
    const verify = (...names: string[]) => run("disk", "verify", ...names.map((name) => `${parent}/${name}`));
    const { exitCode, results } = await verify("n1", "n2", "n3");
    assertEquals(exitCode, 0);
    assertStringIncludes(results, `Use ${parent}/n2: its log ends with entry 3 of term 3`);
    assertMatch(
      results,
      /n1 ends with entry 5 of term 2. Its entries from 3 on are not in .*n2: they were never committed/,
    );
    assertMatch(results, /n3 ends with entry 2 of term 1, and has no additional entries/);
    assertStringIncludes((await verify("n1", "n4")).results, "they are in different clusters");
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
});

slow.test("balsa disk: the commands in a damaged node's refusal give the intact keys, and name the loss", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa damage-" });
  try {
    {
      await using server = await startServer(directory);
      await using clerk = server.clerk();
      for (const key of ["early", "kept", "victim", "later"]) await clerk.put(key, "x");
    }
    const log = `${directory}/wal-000000000001.log`;
    const bytes = await Deno.readFile(log);
    bytes.set([0], new TextDecoder("latin1").decode(bytes).indexOf("victim"));
    await Deno.writeFile(log, bytes);
    await Deno.writeTextFile(`${directory}/own.tmp`, "foreign");
    const { message } = await assertRejects(() => startServer(directory), Error);
    const [exporting = [], recovering = []] = [...message.matchAll(/`balsa (disk) (\w+) ["'](.+?)["'] ?(.*?)`/g)]
      .map((match) => match.slice(1).filter((word) => word !== ""));
    const loss = /up to entry (\d+) \(20.*Z\)\.\nLOST: entries \d+ to \d+, written from then until 20.*Z/;
    const keysOf = (lines: string): string[] => lines.trim().split("\n").map((line) => JSON.parse(line).key);

    const exported = await run(...exporting);
    assertEquals([exported.exitCode, keysOf(exported.results)], [1, ["early", "kept"]]);
    const [, keptIndex = ""] = loss.exec(exported.notes) ?? [];
    assertEquals(keysOf((await run(...exporting, "--before", keptIndex)).results), ["early"]);
    const preview = await run("disk", "recover", directory);
    assertMatch(preview.notes, loss);
    assertEquals([preview.exitCode, await Deno.readFile(log)], [2, bytes]);

    assertMatch((await run(...recovering)).results, loss);
    await using server = await startServer(directory);
    await using clerk = server.clerk();
    assertEquals([await clerk.get("kept"), await clerk.get("later")], ["x", ""]);
    assertEquals(await Deno.readFile(`${directory}/damaged-3-wal-000000000001.log`), bytes);
    assertEquals(await Deno.readTextFile(`${directory}/own.tmp`), "foreign");
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
