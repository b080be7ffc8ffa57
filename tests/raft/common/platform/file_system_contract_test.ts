/**
 * Runs the file system contract on the real file system and on `CrashFileSystem`, which the storage tests use to
 * simulate crashes.
 *
 * @module
 */
import { RealFileSystem } from "../../../../raft/common/platform/real_file_system.ts";
import { CrashFileSystem } from "../../storage/crash_file_system.ts";
import { fileSystemContract } from "../ports/file_system_contract.ts";

fileSystemContract("RealFileSystem", async () => {
  const parent = await Deno.makeTempDir();
  const directory = `${parent}/data/n1`;
  return {
    fileSystem: new RealFileSystem(directory),
    second: new RealFileSystem(directory),
    [Symbol.asyncDispose]: () => Deno.remove(parent, { recursive: true }),
  };
});

fileSystemContract("CrashFileSystem", () => {
  const fileSystem = new CrashFileSystem();
  return Promise.resolve({ fileSystem, second: fileSystem, [Symbol.asyncDispose]: () => Promise.resolve() });
});
