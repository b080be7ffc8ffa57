/** Real files are read into reused buffers, which must not reach the caller. */
import { assertEquals } from "@std/assert";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { batch, collect, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

Deno.test("recovered entries and snapshot chunks keep their bytes while later ones are read", async () => {
  const directory = await Deno.makeTempDir();
  await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(directory, { recursive: true }) };
  const options = { ...owner, fileSystem: new RealFileSystem(directory), walLimits: { segmentBytes: 200 } };
  const state = pattern(600_000);
  {
    await using storage = await FileStorage.open(options);
    for (let last = 10; last <= 50; last += 10) await storage.write(batch(commands(last - 9, last, 1)));
    await storage.saveSnapshot(snapshotAt(29, 1), inChunks(state, state.length));
  }
  await using storage = await FileStorage.open(options);
  assertEquals(storage.initial.entries, commands(30, 50, 1));
  const restored = await collect(await Array.fromAsync(storage.readSnapshot()));
  assertEquals(state.findIndex((byte, at) => byte !== restored[at]), -1);
});
