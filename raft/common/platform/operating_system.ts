/**
 * How files differ between Linux, macOS and Windows. Each function takes the platform, so that any machine can test all
 * three.
 *
 * @module
 */
import process from "node:process";
import type { StrictIdentity } from "../ports/file_system.ts";
import { isError } from "../errors/errors.ts";

/** Whether a directory can be fsynced. Windows has no such call, but preserves the order of metadata changes. */
export const syncsDirectories: boolean = process.platform !== "win32";

/** The fields of `stat` that identify a file. `birthtimeNs` is 0 if the file system has no creation times. */
interface FileStats {
  readonly birthtimeNs: bigint;
  readonly ino: bigint;
}

/** The times of a file's creation and of its last change. */
interface FileTimes {
  readonly birthtimeNs: bigint;
  readonly ctimeNs: bigint;
}

/**
 * Whether the runtime reports the time of the last change as the creation time. Node and Bun do so on Linux without
 * `statx`: before 4.11, on WSL 1, and in some containers. Every rename then seems to create a new file.
 *
 * `proc` is a file in /proc, which has no creation time, or null if there is none. `directory` has changed since its
 * creation. Both must show the symptom, so that a real creation time is never discarded.
 */
export function inventsCreationTimes(proc: FileTimes | null, directory: FileTimes): boolean {
  return [proc, directory].every((times) => Boolean(times?.birthtimeNs) && times?.birthtimeNs === times?.ctimeNs);
}

/** Returns `StorageFile.identity`: the creation time, or the inode number if there is none. */
export function identityOf({ birthtimeNs, ino }: FileStats): string {
  // In whole milliseconds, because runtimes disagree on the fraction.
  return birthtimeNs === 0n ? `inode ${ino}` : `made ${birthtimeNs / 1_000_000n}`;
}

/** The `statfs` type of ext2, ext3 and ext4. */
const extType = 0xef53;
/** The Linux file systems that keep inode numbers: ext, XFS, Btrfs, ZFS, F2FS and tmpfs. FUSE, for one, may not. */
const stableInodeTypes: readonly number[] = [extType, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0x01021994];

/**
 * Returns `StorageFile.strictIdentity`, which includes the inode number, because copies by Finder, `cp -c` and robocopy
 * keep the creation time. `volume` is the result of `statfs`, or null if that is not available.
 */
export function strictIdentityOf(
  stats: FileStats,
  volume: { readonly type: number; readonly files: number } | null,
  platform: string = process.platform,
): StrictIdentity | null {
  // Some network and virtual drives report 0 for every file.
  if (stats.ino === 0n) return null;
  // Rounded to a double, so that the result is the same in a runtime that reports only 53 bits of the number.
  const inode = `inode ${BigInt(Number(stats.ino))}`;
  // Without the creation time, which a rename can change on NTFS (MS-FSA 2.1.1.2).
  if (platform === "win32") return { scope: platform, id: inode };
  if (stats.birthtimeNs === 0n) return null;
  const id = `${identityOf(stats)} ${inode}`;
  if (platform === "darwin") return { scope: platform, id };
  if (platform !== "linux" || volume === null || !stableInodeTypes.includes(volume.type)) return null;
  // Shrinking ext4 renumbers inodes. It also lowers their total, which therefore starts a new scope.
  return { scope: volume.type === extType ? `ext ${volume.files}` : `type ${volume.type}`, id };
}

/** The numbers of ENOSPC and EDQUOT. On Windows: ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL, ERROR_DISK_QUOTA_EXCEEDED. */
const diskFullNumbers: Readonly<Record<string, readonly number[]>> = { darwin: [28, 69], win32: [28, 112, 39, 1295] };

/** Whether a write has failed because the disk or the user's disk quota is full. */
export function isDiskFull(error: unknown, platform: string = process.platform): boolean {
  return hasCode(error, ["ENOSPC", "EDQUOT"], diskFullNumbers[platform] ?? [28, 122]);
}

/** Whether a call has failed because the file does not exist, or a part of its path is no directory. */
export function isMissing(error: unknown): boolean {
  return hasCode(error, ["ENOENT", "ENOTDIR"], [2]);
}

/** Whether opening a file has failed because another process has locked it. 32 is ERROR_SHARING_VIOLATION. */
export function isHeld(error: unknown, platform: string = process.platform): boolean {
  return hasCode(error, ["EAGAIN", "EWOULDBLOCK", "EBUSY"], platform === "win32" ? [32] : []);
}

/**
 * Whether an error has one of the POSIX names, or one of the operating system's error numbers. The runtimes have no
 * name for some numbers. They then report the number, as in "(os error 122)" or "Unknown system error -122", only in
 * the message. The errors of a program's own `FileSystem` may also have the name only there.
 */
function hasCode(error: unknown, names: readonly string[], numbers: readonly number[]): boolean {
  if (!isError(error)) return false;
  const code = "code" in error ? String(error.code) : "";
  const found = /^E[A-Z]+$/.test(code) ? [code] : error.message.split(/\W+/);
  const number = /\b(?:os|system) error -?(\d+)\b/.exec(error.message)?.[1];
  return names.some((name) => found.includes(name)) || numbers.includes(Number(number));
}

/**
 * Whether a subprocess that another thread is starting shares this process's file locks until it has called exec.
 * Closing a file then does not release its lock. On Windows it does, and under Wine an explicit unlock fails.
 */
export const subprocessesShareLocks: boolean = process.platform !== "win32";

/**
 * Whether a pending read from a pipe of `Deno.Command` occupies a thread. File I/O uses the same pool, which has four
 * threads per core on Windows, so a few quiet subprocesses stop all file I/O of their parent.
 */
export const pipeReadsHoldThreads: boolean = process.platform === "win32";

/**
 * Whether an exit code means that the process was killed or has crashed. POSIX systems report 128 plus the signal's
 * number. Windows reports a status with the highest bit set, which `Deno.Command` takes for a negative number.
 */
export function isCrashCode(code: number): boolean {
  return code > 128 || code < 0;
}
