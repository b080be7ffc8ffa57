/**
 * When the log starts a new segment.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, command, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

const limits = { segmentBytes: 4_096, minimumSegmentBytes: 512 };
const voteIn = (currentTerm: number) => batch([], { hardState: { currentTerm, votedFor: "n2#two" } });
const openSegment = (files: CrashFileSystem) =>
  [...files.snapshot().keys()].filter((name) => name.endsWith(".log")).sort().at(-1);

for (const cause of ["a snapshot", "a full segment"]) {
  Deno.test(`after ${cause}, a vote leaves the new segment to the next entry`, async () => {
    const fileSystem = new CrashFileSystem();
    await using storage = await FileStorage.open({ ...owner, fileSystem, walLimits: limits });
    await storage.write(voteIn(1));
    await storage.write(batch([command(1, 1, pattern(cause === "a snapshot" ? 1_000 : 4_096))]));
    if (cause === "a snapshot") await storage.saveSnapshot(snapshotAt(1, 1), inChunks(pattern(500), 100));
    const before = openSegment(fileSystem);
    await storage.write(voteIn(2));
    assertEquals(openSegment(fileSystem), before);
    await storage.write(batch([command(2, 3)], { hardState: { currentTerm: 3, votedFor: null } }));
    assert(openSegment(fileSystem) !== before);
  });
}

Deno.test("votes alone do not grow a segment without bound", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await FileStorage.open({ ...owner, fileSystem, walLimits: limits });
  await storage.write(voteIn(1));
  const before = openSegment(fileSystem);
  for (let term = 2; term < 300; term++) await storage.write(voteIn(term));
  assert(openSegment(fileSystem) !== before);
});
