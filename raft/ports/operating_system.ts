/**
 * How files differ between Linux, macOS and Windows. Each function takes the platform, so that any machine can test all
 * three.
 *
 * @module
 */
import process from "node:process";

/** Whether a directory can be fsynced. Windows has no such call, but preserves the order of metadata changes. */
export const syncsDirectories: boolean = process.platform !== "win32";

/**
 * Returns what tells a file from its copies, and the form that a node may have recorded earlier; see
 * `StorageFile.identity`.
 *
 * | platform | identity | why |
 * |---|---|---|
 * | Linux | creation time, or the inode number if there is none | no copy keeps that time, and FUSE may renumber inodes |
 * | macOS | creation time and inode number | Finder and `cp -c` keep the creation time |
 * | Windows | file id | robocopy keeps the creation time, and a rename can change it (MS-FSA 2.1.1.2) |
 */
export function identitiesOf(
  { birthtimeNs, ino }: { readonly birthtimeNs: bigint; readonly ino: bigint },
  platform: string = process.platform,
): { readonly current: string; readonly former: string } {
  const inode = `inode ${ino}`;
  // In whole milliseconds, because runtimes disagree on the fraction.
  const made = birthtimeNs === 0n ? inode : `made ${birthtimeNs / 1_000_000n}`;
  // Rounded to a double, so that the result is the same in a runtime that reports only 53 bits of the number.
  const rounded = `inode ${BigInt(Number(ino))}`;
  if (platform === "win32") return { current: rounded, former: made };
  return platform === "darwin" ? { current: `${made} ${rounded}`, former: made } : { current: made, former: inode };
}

/** The numbers of ENOSPC and EDQUOT. On Windows: ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL, ERROR_DISK_QUOTA_EXCEEDED. */
const diskFullNumbers: Readonly<Record<string, readonly number[]>> = { darwin: [28, 69], win32: [28, 112, 39, 1295] };

/** Whether a write has failed because the disk or the user's disk quota is full. */
export function isDiskFull(error: unknown, platform: string = process.platform): boolean {
  return hasCode(error, ["ENOSPC", "EDQUOT"], diskFullNumbers[platform] ?? [28, 122]);
}

/** Whether opening a file has failed because another process has locked it. 32 is ERROR_SHARING_VIOLATION. */
export function isHeld(error: unknown, platform: string = process.platform): boolean {
  return hasCode(error, ["EAGAIN", "EWOULDBLOCK", "EBUSY"], platform === "win32" ? [32] : []);
}

/**
 * Whether an error has one of the POSIX names, or one of the operating system's error numbers. The runtimes have no
 * name for some numbers. They then report the number, as in "(os error 122)" or "Unknown system error -122", only in
 * the message. The errors of a program's own `FileSystem` may begin with the name.
 */
function hasCode(error: unknown, names: readonly string[], numbers: readonly number[]): boolean {
  if (!(error instanceof Error)) return false;
  const code = "code" in error ? error.code : /\bE[A-Z]{3,}\b/.exec(error.message)?.[0];
  const number = /\b(?:os|system) error -?(\d+)\b/.exec(error.message)?.[1];
  return names.includes(String(code)) || numbers.includes(Number(number));
}
