/** Who may open a data directory, and what happens to one that is being restored or is beyond repair. */
import { assertEquals, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { checkDirectory, finishRestoring, setAside } from "../../../raft/storage/directory.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { openTiny } from "./full_run.ts";
import { recordsOf, snapshottedLog, without } from "./sample_logs.ts";
import { owner, pattern } from "./samples.ts";

Deno.test("checking a directory returns its identity, and rejects another owner or kind", async () => {
  assertEquals(await checkDirectory({ ...owner, fileSystem: new CrashFileSystem() }), null);
  const own = { ...owner, fileSystem: CrashFileSystem.of(await snapshottedLog()) };
  assertEquals((await checkDirectory(own))?.clusterId, "k3");
  for (const other of [{ clusterName: "d" }, { newMemberId: "n2#two" }]) {
    assertEquals((await assertRejects(() => checkDirectory({ ...own, ...other }), StorageError)).code, "foreign");
  }
  const checkKind = () => Promise.reject(new Error("another kind"));
  await assertRejects(() => checkDirectory({ ...own, checkKind }), Error, "another kind");
  await assertRejects(() => openTiny(own.fileSystem, { checkKind }), Error, "another kind");
});

Deno.test("a restore starts with an empty directory, which no node opens until the restore is finished", async () => {
  const fileSystem = CrashFileSystem.of(await snapshottedLog());
  for (let attempt = 0; attempt < 2; attempt++) {
    await using storage = await openTiny(fileSystem, { isRestoring: true });
    assertEquals(storage.initial.entries, []);
  }
  await assertRejects(() => openTiny(fileSystem), StorageError, "was interrupted");
  await assertRejects(() => checkDirectory({ ...owner, fileSystem }), StorageError, "was interrupted");
  await finishRestoring(fileSystem);
  await using _storage = await openTiny(CrashFileSystem.of(fileSystem.afterPowerFailure(() => false)));
});

Deno.test("a torn tail is uncertain only without a sync marker", async () => {
  const files = await snapshottedLog();
  const { file } = (await recordsOf(files)).at(-1)!;
  const torn = new Map([...files, [file, Uint8Array.of(...files.get(file)!, ...pattern(50))]]);
  const open = (some: typeof files) => openTiny(CrashFileSystem.of(some), { refusesUncertainTail: true });
  await using _confirmed = await open(torn);
  await using _whole = await open(without(files, "sync-marker"));
  assertEquals((await assertRejects(() => open(without(torn, "sync-marker")), StorageError)).code, "uncertain");
});

Deno.test("files are set aside unchanged and only once, and the meta file last", async () => {
  const files = await snapshottedLog();
  const fileSystem = CrashFileSystem.of(files);
  const steps: string[] = [];
  fileSystem.before = (operation, name) => steps.push(operation === "rename" ? name : operation);
  assertEquals(await setAside(fileSystem, "1"), files.size);
  assertEquals(steps.slice(-3), ["syncDirectory", "meta", "syncDirectory"]);
  assertEquals(await setAside(fileSystem, "2"), 0);
  assertEquals(fileSystem.snapshot(), new Map([...files].map(([name, bytes]) => [`damaged-1-${name}`, bytes])));
  await using storage = await FileStorage.setAsideAndOpen({ ...owner, fileSystem: CrashFileSystem.of(files) });
  assertEquals(storage.initial.entries, []);
});
