/**
 * Tests the `meta` file: damage, crashes, and the detection of copied directories. The file has two halves, so that its
 * content survives damage to either half.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import type { ConfigurationEntry } from "../../../raft/core/types.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { type FileSystem, StorageError, type StrictIdentity } from "../../../raft/common/ports/file_system.ts";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { OpenOptions } from "../../../raft/storage/directory.ts";
import { type Meta, readMeta, writeMeta } from "../../../raft/storage/meta.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { waysToLosePower } from "./crash_run.ts";
import { sectorBytes } from "./damage.ts";
import { openTiny } from "./full_run.ts";
import { configuration, owner } from "./samples.ts";
import { slow } from "../../support/slow.ts";

const self = owner.newMemberId;

/**
 * Returns the files of a cluster member's directory. `formerAddresses` is the number of former member addresses to list
 * in the cluster configuration. A longer list makes the `meta` file larger.
 */
async function directoryOf(formerAddresses: number): Promise<{ files: Map<string, Uint8Array>; meta: Meta }> {
  const fileSystem = new CrashFileSystem();
  const former = Array.from({ length: formerAddresses }, (_, at) => `host-${at}.example:8001`);
  const firstEntry: ConfigurationEntry = {
    kind: "configuration",
    index: 1,
    term: 1,
    clusterTimeMs: 0,
    configuration: { ...configuration, formerAddresses: former },
  };
  await using storage = await openTiny(fileSystem);
  await storage.meta.update(() => ({ clusterId: "k3", firstEntry }));
  await storage[Symbol.asyncDispose]();
  return { files: fileSystem.snapshot(), meta: storage.meta.meta };
}

function withMeta(files: ReadonlyMap<string, Uint8Array>, bytes: Uint8Array): CrashFileSystem {
  return CrashFileSystem.of(new Map([...files, ["meta", bytes]]));
}

/**
 * Yields damaged copies of `bytes`, each with a single change between `start` and `end`. The change is either a flipped
 * bit (one copy for every `step`th byte) or a zeroed sector (one copy for every sector).
 */
function* damagesOf(bytes: Uint8Array, start: number, end: number, step: number): Generator<Uint8Array> {
  for (let at = start; at < end; at += step) yield bytes.with(at, (bytes[at] ?? 0) ^ (1 << (at & 7)));
  for (let at = start; at < end; at += sectorBytes) yield bytes.slice().fill(0, at, at + sectorBytes);
}

for (
  const { halfBytes, formerAddresses, step } of [
    { halfBytes: 4096, formerAddresses: 1, step: 1 },
    { halfBytes: 8192, formerAddresses: 200, step: 37 },
  ]
) {
  slow.test(`damage to one half of meta is harmless and is repaired on the next open (halves of ${halfBytes} bytes)`, async () => {
    const { files, meta } = await directoryOf(formerAddresses);
    const bytes = files.get("meta") ?? new Uint8Array(0);
    const half = bytes.length / 2;
    assertEquals(half, halfBytes);
    const lastByte = bytes.subarray(0, half).findLastIndex((byte) => byte !== 0);
    const recordEnd = 8 * Math.ceil((lastByte + 1) / 8);
    const damaged = [
      ...damagesOf(bytes, 0, lastByte + 1, step),
      ...damagesOf(bytes, half, half + lastByte + 1, step),
    ];
    for (let length = recordEnd; length < bytes.length; length += 7 * step) damaged.push(bytes.slice(0, length));
    for (const [at, one] of damaged.entries()) {
      const fileSystem = withMeta(files, one);
      await using storage = await openTiny(fileSystem);
      assertEquals(storage.meta.meta, meta, `damage ${at}`);
      assertEquals(fileSystem.snapshot().get("meta"), bytes, `damage ${at}`);
    }
  });
}

Deno.test("a meta file with damage in both halves is refused, and nothing is changed", async () => {
  const { files } = await directoryOf(1);
  const bytes = files.get("meta") ?? new Uint8Array(0);
  const half = bytes.length / 2;
  const both = bytes.with(100, (bytes[100] ?? 0) ^ 1).with(half + 50, (bytes[half + 50] ?? 0) ^ 1);
  for (const damaged of [both, bytes.slice(0, 100), new Uint8Array(0)]) {
    const fileSystem = withMeta(files, damaged);
    const before = fileSystem.snapshot();
    const error = await assertRejects(() => openTiny(fileSystem), StorageError, "meta is damaged");
    assertEquals(error.code, "corrupt");
    assertEquals(fileSystem.snapshot(), before);
  }
});

Deno.test("each update of meta sees the result of the previous one", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  const steps: string[] = [];
  fileSystem.before = (operation) => void (operation === "syncDirectory" && steps.push("durable"));
  const changes = Array.from({ length: 3 }, () =>
    storage.meta.update(({ promised }) => {
      const number = (promised?.number ?? 0) + 1;
      steps.push(`decide ${number}`);
      return { promised: { number, founder: self } };
    }));
  const none = storage.meta.update(() => null);
  await Promise.all([...changes, none]);
  assertEquals(steps, ["decide 1", "durable", "decide 2", "durable", "decide 3", "durable"]);
  assertEquals(storage.meta.meta.promised, { number: 3, founder: self });
  assertEquals((await readMeta(fileSystem)).meta, storage.meta.meta);
});

Deno.test("a failed update of meta changes nothing, and the next update succeeds", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  fileSystem.before = (operation) => {
    if (operation === "write") throw new Error("No space left on device (os error 28)");
  };
  await assertRejects(() => storage.meta.update(() => ({ clusterId: "k3" })), Error, "No space left");
  assertEquals([storage.meta.meta.clusterId, (await readMeta(fileSystem)).meta.clusterId], ["", ""]);
  fileSystem.before = () => {};
  await storage.meta.update(() => ({ clusterId: "k4" }));
  assertEquals((await readMeta(fileSystem)).meta.clusterId, "k4");
});

Deno.test("a power failure during an update of meta leaves the old or the new content", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  await storage.meta.update(() => ({ clusterId: "old" }));
  const left: Map<string, Uint8Array>[] = [];
  const losePower = (): void => {
    left.push(...waysToLosePower(left.length, 5).map(({ survives }) => fileSystem.afterPowerFailure(survives)));
  };
  fileSystem.before = losePower;
  await storage.meta.update(() => ({ clusterId: "new" }));
  const during = left.length;
  losePower();
  const found: string[] = [];
  for (const files of left) {
    await using reopened = await openTiny(CrashFileSystem.of(files));
    found.push(reopened.meta.meta.clusterId);
  }
  assertEquals([...new Set(found.slice(0, during))].sort(), ["new", "old"]);
  assertEquals([...new Set(found.slice(during))], ["new"]);
});

/** Copies a directory as `cp -a` does. */
async function copyDirectory(from: string, to: string): Promise<void> {
  await Deno.mkdir(to);
  for await (const { name } of Deno.readDir(from)) await Deno.copyFile(`${from}/${name}`, `${to}/${name}`);
  const madeAt = async (directory: string) => (await Deno.stat(`${directory}/meta`)).birthtime?.getTime();
  // On Linux, storage recognizes a copy by the creation time of `meta`. A file system's clock may have a resolution of
  // several milliseconds, so copy the file again until the two creation times differ.
  while (Deno.build.os === "linux" && await madeAt(to) !== undefined && await madeAt(to) === await madeAt(from)) {
    await Deno.remove(`${to}/meta`);
    await Deno.copyFile(`${from}/meta`, `${to}/meta`);
  }
}

/** Creates a directory, and calls `run` with a copy of it and with the renamed original. */
async function withCopy(changes: Partial<Meta>, run: (copy: string, moved: string) => Promise<void>): Promise<void> {
  const parent = await Deno.makeTempDir();
  try {
    {
      await using storage = await open(`${parent}/n1`);
      await storage.meta.update(() => changes);
    }
    await copyDirectory(`${parent}/n1`, `${parent}/copy`);
    await Deno.rename(`${parent}/n1`, `${parent}/moved`);
    await run(`${parent}/copy`, `${parent}/moved`);
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
}

function open(directory: string, options: Partial<OpenOptions> = {}): Promise<FileStorage> {
  return FileStorage.open({ ...owner, clock: realClock, fileSystem: new RealFileSystem(directory), ...options });
}

async function metaOf(directory: string, options: Partial<OpenOptions> = {}): Promise<Meta> {
  await using storage = await open(directory, options);
  return storage.meta.meta;
}

Deno.test("a copied directory is refused until an operator accepts it; a moved directory is not a copy", () =>
  withCopy({ clusterId: "k3" }, async (copy, moved) => {
    const before = await Deno.readFile(`${copy}/meta`);
    const error = await assertRejects(() => open(copy), StorageError, `balsa disk adopt ${copy}`);
    assertEquals(error.code, "copied");
    assertEquals(await Deno.readFile(`${copy}/meta`), before);
    assertEquals((await metaOf(copy, { acceptsCopy: true })).clusterId, "k3");
    assertEquals((await metaOf(copy)).clusterId, "k3");
    assertEquals((await metaOf(moved)).clusterId, "k3");
  }));

Deno.test("a copy of a directory that never joined a cluster becomes a new directory", () =>
  withCopy({ promised: { number: 3, founder: self } }, async (copy, moved) => {
    const options = { newMemberId: "n1#another" };
    const { memberId, promised } = await metaOf(copy, options);
    assertEquals([memberId, promised], ["n1#another", null]);
    assertEquals((await metaOf(copy)).memberId, "n1#another");
    const original = await metaOf(moved, options);
    assertEquals([original.memberId, original.promised?.number], [self, 3]);
  }));

Deno.test("the strict identity decides if it is recorded and in the same scope; otherwise the identity does", async () => {
  type Identities = readonly [identity: string, strict: StrictIdentity | null];
  const { meta } = await directoryOf(1);
  const files = new CrashFileSystem();
  const open = files.open.bind(files);
  const reporting = ([identity, strict]: Identities): FileSystem =>
    Object.assign(files, {
      open: async (...args: Parameters<FileSystem["open"]>) =>
        Object.assign(await open(...args), {
          identity: () => Promise.resolve(identity),
          strictIdentity: () => Promise.resolve(strict),
        }),
    });
  const recorded = { scope: "disk", id: "1" };
  const cases: [what: string, written: Identities, read: Identities, isCopy: boolean][] = [
    ["a copy with the same creation time", ["a", recorded], ["a", { ...recorded, id: "2" }], true],
    ["a new creation time on Windows", ["a", recorded], ["b", recorded], false],
    ["renumbered inodes", ["a", recorded], ["a", { scope: "smaller disk", id: "2" }], false],
    ["a copy on another disk", ["a", recorded], ["b", { ...recorded, scope: "other disk" }], true],
    ["the original, seen through FUSE", ["a", recorded], ["a", null], false],
    ["a copy, seen through FUSE", ["a", recorded], ["b", null], true],
    ["a directory of 0.2.0", ["a", null], ["a", recorded], false],
    ["a copy of a directory of 0.2.0", ["a", null], ["b", recorded], true],
  ];
  for (const [what, written, read, isCopy] of cases) {
    await writeMeta(reporting(written), meta);
    assertEquals(await readMeta(reporting(read)), { meta, isCopy, isWhole: true }, what);
  }
});
