/** Tests `balsa disk export` on the files of real nodes. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { KvServer, ShardClerk, ShardController, ShardServer } from "../../../kv/mod.ts";
import { replicate } from "../../../mod.ts";
import { parseSnapshotName, parseSpareName, segmentName } from "../../../raft/storage/file_names.ts";
import { runProgram } from "../../../shell/program.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { balsa } from "../../support/machines.ts";
import { until } from "../../support/until.ts";
import { RecordedOutput } from "../fakes.ts";

async function exported(...words: string[]) {
  const output = new RecordedOutput();
  const exitCode = await runProgram(["disk", "export", ...words], output);
  const entries = output.results.flatMap((text) => text.split("\n")).map((line) => JSON.parse(line));
  return { exitCode, entries, keys: entries.map(({ key }) => key).sort(), notes: output.notes.join("\n") };
}

async function inDirectory(run: (directory: string) => Promise<void>): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-export-" });
  await run(directory).finally(() => Deno.remove(directory, { recursive: true }));
}

function node(dataDir: string) {
  const listen = freeAddress();
  return { id: "n1", listen, peers: { n1: listen }, dataDir, onEvent() {} };
}

/** Returns a time that is after all earlier writes, and before all later ones. */
async function timeBetween(): Promise<string> {
  const timeMs = Date.now() + 5;
  await until("the clock to advance", () => Date.now() > timeMs + 5);
  return new Date(timeMs).toISOString();
}

async function filesOf(directory: string): Promise<unknown[]> {
  const names = (await Array.fromAsync(Deno.readDir(directory))).map(({ name }) => name).sort();
  return await Promise.all(names.map(async (name) => [name, await Deno.readFile(`${directory}/${name}`)]));
}

Deno.test("disk export: prints the keys before a time or an entry, and changes no file", () =>
  inDirectory(async (directory) => {
    const server = await KvServer.start(node(directory));
    await using clerk = server.clerk();
    await Promise.all([clerk.put("users/a", "1"), clerk.put("users/b", "2", { ttlMs: 600_000 }), clerk.put("x", "3")]);
    const time = await timeBetween();
    await clerk.delete("users/a");
    const index = server.status().lastApplied;
    await clerk.deletePrefix("users/");
    assertMatch((await exported(directory)).notes, /held by process/);
    await server[Symbol.asyncDispose]();

    const files = await filesOf(directory);
    const { entries, notes } = await exported(directory, "--before", time, "--prefix", "users/");
    assertEquals(entries.map(({ key, value }) => [key, value]), [["users/a", "1"], ["users/b", "2"]]);
    const remainingMs = entries[1].expiresAtMs - Date.now();
    assert(remainingMs > 0 && remainingMs <= 600_000 && !("expiresAtMs" in entries[0]));
    assertMatch(
      notes,
      /reaches from the cluster's start to entry \d+ \(20.*\)\. The keys are as of entry \d+ \(.*\)\.$/,
    );
    assertEquals((await exported(directory, "--before", `${index}`)).keys, ["users/a", "users/b", "x"]);
    assertEquals((await exported(directory, "--before", `${index + 1}`)).keys, ["users/b", "x"]);
    // The time that the command prints for an entry excludes that entry.
    const { notes: ofDelete } = await exported(directory, "--before", `${index + 1}`);
    const deletedAt = /as of entry \d+ \((.*)\)/.exec(ofDelete)?.[1] ?? "";
    assertEquals((await exported(directory, "--before", deletedAt)).keys, ["users/a", "users/b", "x"]);
    const latest = await exported(directory);
    assertEquals(latest.keys, ["x"]);
    assertMatch(latest.notes, /the end of its log.*\n.*add --before/);
    assertEquals(await filesOf(directory), files);
  }));

Deno.test("disk export: reaches back to the older snapshot, and refuses an earlier point", () =>
  inDirectory(async (directory) => {
    const options = node(directory);
    const names = () => Array.from(Deno.readDirSync(directory), ({ name }) => name).sort();
    const snapshotIndexes = () => names().flatMap((name) => parseSnapshotName(name)?.index ?? []);
    const counts = new Map<number, number>();
    async function putUntil(maxRaftState: number, isDone: () => boolean): Promise<void> {
      await using server = await KvServer.start({ ...options, maxRaftState });
      await using clerk = server.clerk();
      while (!isDone()) {
        const count = counts.size + 1;
        await clerk.put("count", String(count).padStart(100));
        counts.set(server.status().lastApplied, count);
      }
    }
    // Snapshots are saved in the background, so the number of puts before the log's start is deleted varies.
    await putUntil(4_000, () => !names().includes(segmentName(1)));
    // These puts are only in the log, so the close saves a spare. It must not shorten the reach.
    const total = counts.size + 60;
    await putUntil(1_000_000, () => counts.size === total);
    assertEquals(names().filter(parseSpareName).length, 1);

    const refused = await exported(directory, "--before", "5");
    assertEquals([refused.exitCode, refused.entries], [1, []]);
    const oldest = Number(/reaches from entry (\d+)/.exec(refused.notes)?.[1]);
    const snapshots = snapshotIndexes();
    assertEquals([snapshots.length, snapshots[0]], [2, oldest]);
    assertEquals((await exported(directory, "--before", `${oldest}`)).exitCode, 1);
    const newer = snapshots[1];
    for (const index of [oldest, oldest + 1, newer - 1, newer].filter((index) => counts.has(index))) {
      const { entries } = await exported(directory, "--before", `${index + 1}`);
      assertEquals(Number(entries[0].value), counts.get(index));
    }
    assertEquals(Number((await exported(directory)).entries[0].value), total);
  }));

Deno.test("disk export: prints the keys of a shard group", () =>
  inDirectory(async (directory) => {
    const [controlling, serving] = [node(`${directory}/controller`), node(`${directory}/group`)];
    await using _controller = await KvServer.start({ ...controlling, clusterName: "shard-controller" });
    const server = await ShardServer.start({ ...serving, group: 1, controllers: [controlling.listen] });
    await using operator = new ShardController([controlling.listen]);
    await operator.join({ 1: [serving.listen] });
    await using clerk = new ShardClerk([controlling.listen]);
    for (const key of ["a", "b", "c", "d"]) await clerk.put(key, key, key === "c" ? { ttlMs: 600_000 } : {});
    const time = await timeBetween();
    await clerk.deletePrefix("c");
    await server[Symbol.asyncDispose]();
    assertEquals((await exported(serving.dataDir, "--before", time)).keys, ["a", "b", "c", "d"]);
    const { entries: [expiring] } = await exported(serving.dataDir, "--before", time, "--prefix", "c");
    const remainingMs = expiring.expiresAtMs - Date.now();
    assert(remainingMs > 0 && remainingMs <= 600_000);
    assertEquals((await exported(serving.dataDir)).keys, ["a", "b", "d"]);
  }));

Deno.test("disk export: refuses a program's directory, and a point that could be misread", () =>
  inDirectory(async (directory) => {
    {
      const commands = { add: (state: { sum: number }) => ++state.sum };
      await using app = await replicate({ ...node(directory), state: () => ({ sum: 0 }), commands });
      await app.call.add();
    }
    const { exitCode, notes } = await exported(directory);
    assertEquals(exitCode, 1);
    assertMatch(notes, /not that of a key\/value store/);
    for (
      const point of ["2026-01-31T14:05", "2026-01-31", "2026-02-30T14:05Z", "2026-13-01T14:05Z", "yesterday", "1.5"]
    ) {
      assertEquals((await exported(directory, "--before", point)).exitCode, 2, point);
    }
  }));

Deno.test("disk verify, inspect and export need no write access, and still respect a node's lock", () =>
  inDirectory(async (directory) => {
    // Unlike file modes, Deno's permissions also restrict root.
    const run = async (command: string): Promise<string> => {
      const args = [...balsa.toSpliced(1, 0, `--deny-write=${directory}`), "disk", command, directory];
      const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
      return `${code} ${new TextDecoder().decode(code === 0 ? stdout : stderr)}`;
    };
    {
      await using server = await KvServer.start(node(directory));
      await using clerk = server.clerk();
      await clerk.put("color", "blue");
      assertMatch(await run("verify"), /^1 .*held by process/);
    }
    assertMatch(await run("verify"), /^0 .* is sound/);
    assertMatch(await run("inspect"), /^0 /);
    assertEquals(await run("export"), '0 {"key":"color","value":"blue"}\n');
  }));
