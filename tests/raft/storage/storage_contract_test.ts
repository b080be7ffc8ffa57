/**
 * Runs the storage contract suite against every implementation.
 *
 * @module
 */
import { emptyConfiguration } from "../../../raft/core/configuration.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { MemoryStorage } from "./memory_storage.ts";
import { owner } from "./samples.ts";
import { storageContract } from "./storage_contract.ts";

storageContract("FileStorage on a real disk", async () => {
  const directory = await Deno.makeTempDir();
  return {
    durable: true,
    open: () => FileStorage.open({ ...owner, fileSystem: new RealFileSystem(directory), clock: realClock }),
    [Symbol.asyncDispose]: () => Deno.remove(directory, { recursive: true }),
  };
});

storageContract("FileStorage in memory", () => {
  const fileSystem = new CrashFileSystem();
  return Promise.resolve({
    durable: true,
    open: () => FileStorage.open({ ...owner, fileSystem }),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  });
});

storageContract("FileStorage with tiny segments", () => {
  const fileSystem = new CrashFileSystem();
  const walLimits = { segmentBytes: 300, minimumSegmentBytes: 100 };
  return Promise.resolve({
    durable: true,
    open: () => FileStorage.open({ ...owner, fileSystem, walLimits }),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  });
});

storageContract("MemoryStorage", () =>
  Promise.resolve({
    durable: false,
    open: () => Promise.resolve(MemoryStorage.create({ initialConfiguration: emptyConfiguration })),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  }));
