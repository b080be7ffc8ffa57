/** The report of `balsa disk verify` on intact and damaged directories. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { examineDirectory } from "../../../raft/storage/examine.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { openTiny } from "./full_run.ts";
import { type Files, flipped, recordsOf, snapshottedLog, without } from "./sample_logs.ts";
import { batch, commands, pattern } from "./samples.ts";

Deno.test("examining an intact directory reports its content and changes no file", async () => {
  const files = await snapshottedLog();
  const fileSystem = CrashFileSystem.of(files);
  const report = await examineDirectory(fileSystem);
  assertEquals(report.problems, []);
  assertEquals([report.meta?.memberId, report.meta?.clusterId], ["n1#one", "k3"]);
  assertEquals(report.state?.hardState, { currentTerm: 2, votedFor: null });
  assertEquals([report.state?.last, report.state?.snapshot], [{ index: 7, term: 2 }, { index: 4, term: 1 }]);
  assertEquals(report.syncMarker?.last, { index: 7, term: 2 });
  assertEquals(report.snapshots.map(({ isIntact }) => isIntact), [true, true]);
  const contents = report.segments.flatMap(({ records }) => records).map(({ type, content }) => `${type}: ${content}`);
  assert(contents.includes("entries: entry 7 of term 2 (1 command)"), contents.join("\n"));
  assert(contents.includes("hardState: term 2, no vote"), contents.join("\n"));
  assertEquals(fileSystem.snapshot(), files);
});

Deno.test("a write that was interrupted by a crash is not reported as damage", async () => {
  const files = await snapshottedLog();
  const log = [...files.keys()].filter((name) => name.startsWith("wal-")).sort().at(-1) ?? "";
  const bytes = files.get(log) ?? new Uint8Array(0);
  const torn = new Uint8Array([...bytes, ...pattern(50)]);
  const report = await examineDirectory(CrashFileSystem.of(new Map([...files, [log, torn]])));
  assertEquals(report.problems, []);
  assertEquals([report.torn?.file, report.torn?.offset, report.isConfirmed], [log, bytes.length, true]);
});

Deno.test("a missing file, a truncated meta file and an empty directory are each reported with a specific message", async () => {
  const files = await snapshottedLog();
  for (const gone of ["meta", "sync-marker"]) {
    const rest = new Map([...files].filter(([name]) => name !== gone));
    const { problems } = await examineDirectory(CrashFileSystem.of(rest));
    assert(
      problems.some(({ file, found }) => file === gone && found === "the file is missing"),
      JSON.stringify(problems),
    );
  }
  const meta = files.get("meta") ?? new Uint8Array(0);
  const halved = await examineDirectory(CrashFileSystem.of(new Map([...files, ["meta", meta.slice(0, 4096)]])));
  assertEquals(halved.problems.map(({ found }) => found), ["one of its halves is damaged"]);
  const { problems } = await examineDirectory(new CrashFileSystem());
  assertEquals(problems.map(({ found }) => found), ["the directory is empty"]);
});

const examine = (files: Files) => examineDirectory(CrashFileSystem.of(files));

Deno.test("equal damage in two files is listed for each, and only once", async () => {
  const files = await snapshottedLog();
  for (const ending of [".snap", ".log"]) {
    const places = [...files.keys()].filter((name) => name.endsWith(ending)).map((file) => ({ file, offset: 0 }));
    const { problems } = await examine(flipped(files, ...places));
    assert(places.length > 1);
    assertEquals(problems.map(({ file }) => file).sort(), places.map(({ file }) => file).sort());
  }
});

Deno.test("the report describes each record, and lists the files that the node does not use", async () => {
  const others = ["damaged-1-meta", "notes.txt"];
  const files = new Map([
    ...await snapshottedLog(),
    ...[...others, "restoring"].map((name) => [name, pattern(1)] as const),
  ]);
  const { otherFiles, problems, repair } = await examine(files);
  assertEquals([otherFiles.toSorted(), problems.map(({ file }) => file), repair], [others, ["restoring"], null]);
  assertEquals((await recordsOf(files)).map(({ content }) => content), [
    "segment 2, after entry 2 of term 1",
    "term 1, vote for n1",
    "entries 3 to 6, term 1 (4 command)",
    "the log ends with entry 6 of term 1",
    "segment 3, after entry 6 of term 1",
    "term 2, no vote",
    "entry 7 of term 2 (1 command)",
    "the log ends with entry 7 of term 2",
  ]);
});

Deno.test("a snapshot with a damaged header or body is not intact", async () => {
  const files = await snapshottedLog();
  const file = (await examine(files)).snapshots[0]!.name;
  for (let offset = 0; offset < files.get(file)!.length; offset += 16) {
    const { snapshots, problems } = await examine(flipped(files, { file, offset }));
    assertEquals([snapshots.map(({ isIntact }) => isIntact), problems[0]?.file], [[false, true], file], `${offset}`);
  }
});

Deno.test("the remedy depends on what is missing, and on whether there are other members", async () => {
  const remedyOf = async (voters: string[], damage: (files: Files) => Files | Promise<Files>): Promise<string> => {
    const fileSystem = new CrashFileSystem();
    const storage = await openTiny(fileSystem);
    const addresses = new Map(voters.map((id, at) => [id, `host:${at + 1}`]));
    const members = simpleConfiguration(voters, [], { addresses, formerAddresses: [] });
    await storage.write(
      batch([{ kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration: members }], {
        hardState: { currentTerm: 1, votedFor: null },
      }),
    );
    await storage.write(batch(commands(2, 3, 1)));
    await storage[Symbol.asyncDispose]();
    return (await examine(await damage(fileSystem.snapshot()))).problems[0]?.remedy ?? "";
  };
  const last = (type: string) => async (files: Files) =>
    flipped(files, (await recordsOf(files)).findLast((record) => record.type === type)!);
  const two = ["n1#one", "n2#two"];
  assertMatch(await remedyOf(two, last("entries")), /fetches entries 2 to 3 of 3 from any member/);
  assertMatch(await remedyOf(["n1#one"], last("entries")), /^There is no other member/);
  assertMatch(await remedyOf(two, last("commit")), /^Everything can still be read/);
  assertMatch(await remedyOf(two, (files) => without(files, "meta")), /^Start the node while a majority/);
});

Deno.test("a directory that a node has open is not examined", async () => {
  const fileSystem = CrashFileSystem.of(new Map([...await snapshottedLog(), ["lock", new Uint8Array()]]));
  await using _storage = await openTiny(fileSystem);
  await assertRejects(() => examineDirectory(fileSystem), StorageError, "stop the node first");
});
