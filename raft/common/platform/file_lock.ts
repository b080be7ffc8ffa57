/**
 * The operating system's locks on files and directories, on Deno, Node and Bun.
 *
 * @module
 */
import * as fs from "node:fs";
import process from "node:process";
import { type DirectoryLock, heldUntilDisposed } from "../ports/file_system.ts";
import { nodeChildProcess } from "./builtins.ts";
import { isHeld, subprocessesShareLocks } from "./operating_system.ts";

type LockMode = "shared" | "exclusive";

/** Flags of `open` on macOS: O_EXLOCK and O_NONBLOCK. */
const macExclusive = 0x20 | 0x4;
/** Flag of `open` on Windows (libuv's UV_FS_O_EXLOCK). It keeps other processes from opening the file. */
const windowsExclusive = 0x1000_0000;

/**
 * Locks an existing file and replaces its content with `text`, unless that is empty. Returns null if the file is
 * already locked. The operating system releases the lock when the process exits. If `text` is null, the file is opened
 * only for reading, and the lock may be shared with other readers, because NFS grants an exclusive lock only to a writer.
 *
 * Deno, Node and Bun use different means, but all acquire the same lock, so each respects the locks of the others:
 *
 * - Deno has an API for file locks.
 * - Node and Bun have no such API. On macOS and Windows they can lock a file when they open it.
 * - On Linux, Node and Bun run the `flock` command with the open file as its standard input. The lock belongs to the
 *   open file, which the command shares with this process. So this process still holds the lock after the command has
 *   exited.
 */
export function lockFile(path: string, text: string | null): Promise<DirectoryLock | null> {
  return lockPath(path, text, text === null ? "shared" : "exclusive");
}

/**
 * Locks a directory itself, which needs only read access. Returns null if it is already locked. Where a directory cannot
 * be locked, as on some network file systems, the result excludes nobody.
 */
export async function lockDirectoryItself(path: string, mode: LockMode): Promise<DirectoryLock | null> {
  const noLock = heldUntilDisposed(() => {});
  // An exclusive handle would keep even this process from listing the directory.
  if (process.platform === "win32") return noLock;
  return await lockPath(path, null, mode).catch(() => noLock);
}

function lockPath(path: string, text: string | null, mode: LockMode): Promise<DirectoryLock | null> {
  return typeof Deno === "undefined" ? lockByOpening(path, text, mode) : lockOnDeno(path, text, mode);
}

async function lockOnDeno(path: string, text: string | null, mode: LockMode): Promise<DirectoryLock | null> {
  const file = await Deno.open(path, { read: true, write: text !== null }).catch((error) => {
    // On Windows, Node and Bun lock the file by opening it.
    if (isHeld(error)) return null;
    throw error;
  });
  if (file === null) return null;
  try {
    if (!await file.tryLock(mode === "exclusive")) {
      file.close();
      return null;
    }
    if (text) {
      // Truncate last: a file that a crash has left empty would look like a new one.
      const written = await file.write(new TextEncoder().encode(text));
      await file.truncate(written);
    }
  } catch (error) {
    file.close();
    throw error;
  }
  return heldUntilDisposed(() => {
    using _file = file;
    if (subprocessesShareLocks) file.unlockSync();
  });
}

async function lockByOpening(path: string, text: string | null, mode: LockMode): Promise<DirectoryLock | null> {
  const access = text === null ? fs.constants.O_RDONLY : fs.constants.O_RDWR;
  const exclusive = { darwin: macExclusive, win32: windowsExclusive }[process.platform as string] ?? 0;
  let file: number;
  try {
    file = fs.openSync(path, access | exclusive);
  } catch (error) {
    if (isHeld(error)) return null;
    throw error;
  }
  try {
    if (exclusive === 0 && !await flock(file, mode === "shared" ? "-s" : "-x")) {
      fs.closeSync(file);
      return null;
    }
    if (text) {
      const written = fs.writeSync(file, text, 0);
      fs.ftruncateSync(file, written);
    }
  } catch (error) {
    fs.closeSync(file);
    throw error;
  }
  return heldUntilDisposed(() => fs.closeSync(file));
}

/** Locks an open file with the `flock` command. Returns false if the file is already locked. */
function flock(file: number, mode: "-s" | "-x"): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const command = nodeChildProcess().spawn("flock", [mode, "-n", "0"], { stdio: [file, "ignore", "pipe"] });
    let printed = "";
    command.stderr?.on("data", (chunk) => printed += chunk);
    command.once("error", (error) => {
      reject(new Error("cannot run the command `flock` to acquire the lock; install util-linux", { cause: error }));
    });
    // Exit code 1 means that another process holds the lock; other codes are errors, such as a file system without
    // locks. BusyBox exits with 1 after an error too, but then prints it.
    command.once("close", (code) => {
      if (code === 0) return resolve(true);
      if (code === 1 && !printed.includes("flock:")) return resolve(false);
      reject(
        new Error(
          `the command \`flock\` cannot acquire the lock (exit code ${code}); is the file on a network file system?`,
        ),
      );
    });
  });
}

/** Says who holds a lock file, and what to do about it. */
export function describeHolder(path: string): string {
  const holder = holderIn(path) || "(unknown)";
  if (holder !== String(process.pid)) return `held by process ${holder}. Stop that process or use another directory.`;
  // Processes in different containers often have the same id.
  return `held by process ${holder}, which is this process, or one with the same id in another container. Another ` +
    "thread may have started the node, as under deno serve --parallel, or an earlier node was not closed. Run one " +
    "node for each directory, and connect to it with a client, such as a Clerk. Under hot reload, start it once: " +
    "await (globalThis.store ??= KvServer.start(…)). A node of replicate() keeps its old commands, so close it " +
    "first: await globalThis.app?.close(); globalThis.app = await replicate(…).";
}

/**
 * Returns the process id in a lock file, or "" if it is empty. Returns null if the file is unreadable or has other
 * content. It may then be the program's, and is locked without being written.
 */
export function holderIn(path: string): string | null {
  try {
    // A power cut can leave zeros.
    const content = fs.readFileSync(path, "utf8").replace(/^\0+$/, "");
    return /^(\d+\n)?$/.test(content) ? content.trim() : null;
  } catch {
    return null;
  }
}
