/** Tests the differences between Linux, macOS and Windows, with the values that each of them reports. */
import { assertEquals, assertNotEquals } from "@std/assert";
import { StorageError } from "../../../../raft/common/ports/file_system.ts";
import {
  identityOf,
  inventsCreationTimes,
  isDiskFull,
  isHeld,
  strictIdentityOf,
} from "../../../../raft/common/platform/operating_system.ts";

const original = { birthtimeNs: 1_700_000_000_000_000_123n, ino: 42n };
const ext4 = { type: 0xef53, files: 65_536 };

Deno.test("a copy that keeps the creation time has another strict identity in the same scope", () => {
  for (const platform of ["linux", "darwin", "win32"]) {
    const [ofOriginal, ofCopy] = [42n, 43n].map((ino) => strictIdentityOf({ ...original, ino }, ext4, platform));
    assertEquals(ofCopy?.scope, ofOriginal?.scope);
    assertNotEquals(ofCopy?.id, ofOriginal?.id);
  }
});

Deno.test("creation times count as invented only if /proc and the directory both repeat their last change", () => {
  const repeated = { birthtimeNs: 9n, ctimeNs: 9n };
  const real = { birthtimeNs: 5n, ctimeNs: 9n };
  const unknown = { birthtimeNs: 0n, ctimeNs: 9n };
  assertEquals(inventsCreationTimes(repeated, repeated), true);
  assertEquals(inventsCreationTimes(repeated, real), false);
  assertEquals(inventsCreationTimes(unknown, repeated), false);
  assertEquals(inventsCreationTimes(null, repeated), false);
});

Deno.test("the identity has the form that 0.2.0 expects", () => {
  assertEquals([original, { ...original, birthtimeNs: 0n }].map(identityOf), ["made 1700000000000", "inode 42"]);
});

Deno.test("on Linux, inode numbers are not compared where they may have changed", () => {
  const types = { fuse: 0x65735546, nfs: 0x6969, overlay: 0x794c7630 };
  for (const type of Object.values(types)) assertEquals(strictIdentityOf(original, { ...ext4, type }, "linux"), null);
  assertEquals(strictIdentityOf(original, null, "linux"), null);
  const scopeOn = (volume: typeof ext4) => strictIdentityOf(original, volume, "linux")?.scope;
  assertNotEquals(scopeOn({ ...ext4, files: 32_768 }), scopeOn(ext4));
  // The number of inodes that XFS reports changes with the free space.
  const xfs = { ...ext4, type: 0x58465342 };
  assertNotEquals(scopeOn(xfs), scopeOn(ext4));
  assertEquals(scopeOn({ ...xfs, files: 32_768 }), scopeOn(xfs));
});

Deno.test("on Windows, a new creation time or a rounded file id does not make a file a copy", () => {
  const ino = 2n ** 60n + 5n;
  assertEquals(
    strictIdentityOf({ birthtimeNs: 7n, ino: BigInt(Number(ino)) }, null, "win32"),
    strictIdentityOf({ ...original, ino }, null, "win32"),
  );
});

Deno.test("a file system without inode numbers has no strict identity, which would be the same for a copy", () => {
  assertEquals(strictIdentityOf({ ...original, ino: 0n }, null, "win32"), null);
});

function failure(message: string, code?: string): Error {
  return Object.assign(new Error(message), code === undefined ? {} : { code });
}

Deno.test("a full disk is recognized by its code, or by the platform's error number", () => {
  const cases: [platform: string, error: Error, isFull: boolean][] = [
    ["win32", failure("Nicht genügend Speicherplatz.", "ENOSPC"), true],
    ["win32", failure("Disk full. (os error 112)"), true],
    ["linux", failure("Host is down (os error 112)"), false],
    ["linux", failure("Unknown system error -122, write", "Unknown system error -122"), true],
    ["darwin", failure("Disc quota exceeded (os error 69)"), true],
    ["linux", failure("Srmount error (os error 69)"), false],
    ["linux", failure("EIO: i/o error, open '/data/ENOSPC/error 28'", "EIO"), false],
    // The errors of a program's own `FileSystem`.
    ["linux", failure("ERROR in /srv/EU1/ETL: ENOSPC"), true],
    ["linux", new StorageError("io", "Cannot write: EDQUOT"), true],
    ["linux", new StorageError("io", "Cannot write: EIO"), false],
  ];
  for (const [platform, error, isFull] of cases) assertEquals(isDiskFull(error, platform), isFull, error.message);
});

Deno.test("a sharing violation means that the file is locked only on Windows", () => {
  assertEquals(["win32", "linux"].map((platform) => isHeld(failure("(os error 32)"), platform)), [true, false]);
  assertEquals(isHeld(failure("resource busy", "EBUSY")), true);
});
