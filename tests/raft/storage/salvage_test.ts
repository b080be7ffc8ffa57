/** What is kept of the damaged log of a member whose entries a leader has replaced. */
import { assertEquals } from "@std/assert";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { readSalvage } from "../../../raft/storage/salvage.ts";
import { entryPlaces, withDamagedEntries } from "../../support/entry_damage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

Deno.test("a salvage leaves out replaced entries, and marks those that may have been replaced", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await FileStorage.open({ ...owner, fileSystem });
    await storage.write(batch(commands(1, 9, 1)));
    await storage.saveSnapshot(snapshotAt(2, 1), inChunks(pattern(10), 10));
    for (const from of [5, 7, 9]) await storage.write(batch(commands(from, from + 1, 2)));
  }
  const files = fileSystem.snapshot();
  const cases = [[7, [...commands(3, 4, 1), ...commands(5, 6, 2)], null], [5, commands(3, 5, 1), 3]] as const;
  for (const [index, entries, unconfirmedFrom] of cases) {
    const places = [...entryPlaces(files).values()].filter(({ id }) => id.index === index);
    using salvage = await readSalvage(CrashFileSystem.of(withDamagedEntries(files, places)));
    assertEquals(salvage?.newest.entries().toArray(), entries);
    assertEquals([salvage?.newest.unconfirmedFrom, salvage?.lastIndex], [unconfirmedFrom, 10]);
  }
});
