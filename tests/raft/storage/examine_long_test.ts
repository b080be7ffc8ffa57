/**
 * If damage prevents startup, `balsa disk verify` reports its file and offset. The command modifies no file.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { StorageError } from "../../../raft/ports/file_system.ts";
import { examineDirectory } from "../../../raft/storage/examine.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { offsets } from "./damage_kinds.ts";
import { batch, command, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

type Files = Map<string, Uint8Array>;

function open(fileSystem: CrashFileSystem): Promise<FileStorage> {
  return FileStorage.open({ ...owner, fileSystem, walLimits: { segmentBytes: 400, minimumSegmentBytes: 100 } });
}

async function build(): Promise<Files> {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await open(fileSystem);
    await storage.write(batch(commands(1, 2, 1), { hardState: { currentTerm: 1, votedFor: "n1" } }));
    await storage.saveSnapshot(snapshotAt(2, 1), inChunks(pattern(40), 16));
    await storage.write(batch(commands(3, 6, 1)));
    await storage.saveSnapshot(snapshotAt(4, 1), inChunks(pattern(40, 2), 16));
    await storage.write(batch([command(7, 2)], { hardState: { currentTerm: 2, votedFor: null } }));
    await storage.meta.update(() => ({ clusterId: "k3" }));
  }
  return fileSystem.snapshot();
}

Deno.test("examining an intact directory reports its content and changes no file", async () => {
  const files = await build();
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

Deno.test("if a flipped bit prevents startup, the damaged file is reported, and nothing is changed", async () => {
  const files = await build();
  let refused = 0;
  for (const [name, bytes] of files) {
    if (name === "lock") continue;
    for (const at of offsets(bytes)) {
      const flipped = bytes.slice();
      flipped[at] = (flipped[at] ?? 0) ^ (1 << (at & 7));
      const damaged = new Map([...files, [name, flipped]]);
      const fileSystem = CrashFileSystem.of(damaged);
      const report = await examineDirectory(fileSystem);
      assertEquals(fileSystem.snapshot(), damaged, "nothing is changed");
      try {
        await using _storage = await open(CrashFileSystem.of(damaged));
      } catch (error) {
        assert(error instanceof StorageError, `${name} at ${at}: ${error}`);
        assert(name !== "meta", "meta must be recovered from its intact half");
        refused++;
        const named = report.problems.find(({ file }) => file === name);
        assert(named !== undefined, `${name} at ${at}: ${error.message} ${JSON.stringify(report.problems)}`);
        assertEquals(named.offset <= at, true, `${name} at ${at}: ${JSON.stringify(report.problems)}`);
        assertMatch(named.remedy, /keeps these files as damaged-/);
      }
    }
  }
  assert(refused > 450, `only ${refused} refused`);
});

Deno.test("a write that was interrupted by a crash is not reported as damage", async () => {
  const files = await build();
  const log = [...files.keys()].filter((name) => name.startsWith("wal-")).sort().at(-1) ?? "";
  const bytes = files.get(log) ?? new Uint8Array(0);
  const torn = new Uint8Array([...bytes, ...pattern(50)]);
  const report = await examineDirectory(CrashFileSystem.of(new Map([...files, [log, torn]])));
  assertEquals(report.problems, []);
  assertEquals([report.torn?.file, report.torn?.offset, report.isConfirmed], [log, bytes.length, true]);
});

Deno.test("a missing file, a truncated meta file and an empty directory are each reported with a specific message", async () => {
  const files = await build();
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
