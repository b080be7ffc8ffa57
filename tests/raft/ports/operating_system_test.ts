/** Tests the differences between Linux, macOS and Windows, with the values that each of them reports. */
import { assertEquals, assertNotEquals } from "@std/assert";
import { identitiesOf, isDiskFull, isHeld } from "../../../raft/ports/operating_system.ts";

const original = { birthtimeNs: 1_700_000_000_000_000_123n, ino: 42n };

Deno.test("a copy that keeps the creation time has another identity on macOS and Windows", () => {
  for (const platform of ["darwin", "win32"]) {
    const { current, former } = identitiesOf({ ...original, ino: 43n }, platform);
    for (const identity of [current, former]) assertNotEquals(identity, identitiesOf(original, platform).current);
  }
});

Deno.test("the identity that 0.2.0 recorded is accepted on every platform", () => {
  assertEquals(identitiesOf(original, "linux"), { current: "made 1700000000000", former: "inode 42" });
  for (const platform of ["darwin", "win32"]) {
    assertEquals(identitiesOf(original, platform).former, "made 1700000000000");
  }
});

Deno.test("on Windows, a new creation time or a rounded file id does not make a file a copy", () => {
  const ino = 2n ** 60n + 5n;
  assertEquals(
    identitiesOf({ birthtimeNs: 7n, ino: BigInt(Number(ino)) }, "win32").current,
    identitiesOf({ ...original, ino }, "win32").current,
  );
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
  ];
  for (const [platform, error, isFull] of cases) assertEquals(isDiskFull(error, platform), isFull, error.message);
});

Deno.test("a sharing violation means that the file is locked only on Windows", () => {
  assertEquals(["win32", "linux"].map((platform) => isHeld(failure("(os error 32)"), platform)), [true, false]);
  assertEquals(isHeld(failure("resource busy", "EBUSY")), true);
});
