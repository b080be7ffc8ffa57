/**
 * Backups: saves a point-in-time copy of a cluster's state to a file, and starts new clusters from that file.
 *
 * ```text
 * backup   = length of the head (u32, big-endian), head, snapshot, checksum
 * head     = ["balsa-backup", 1, cluster name, cluster id]     a CBOR item
 * snapshot                                                     see snapshot_header.ts; includes index, term and cluster time
 * checksum                                                     SHA-256 of all preceding bytes, 32 bytes
 * ```
 *
 * A crash during a save leaves `FILE.tmp`, which the next save replaces. The file gets its final name once it is
 * complete and durable.
 *
 * **Restoring creates a new cluster.** One node gets a data directory whose log starts with the snapshot, under a new
 * cluster id. That node is the only voter. The other nodes in its `--peers` do not exist yet, and are recorded as
 * learners. Those nodes need no restore: they start as usual, with empty directories. Each of them joins automatically,
 * receives the state from the first node, and is promoted to a voter. If two nodes were restored, they would form two
 * clusters at the same addresses. To prevent that, only the node whose name sorts first can be restored. A backup
 * records no members, so the new cluster has no non-voters, even if the backup was saved from one.
 *
 * The backup includes client sessions, so deduplication still works: if a client retries a command that was executed
 * before the backup, the new cluster does not execute the command again. Leases and locks keep their original expiry
 * times.
 *
 * The first step of a restore creates the marker file `restoring`, and the last step deletes it. So a crash during a
 * restore leaves the marker behind. A node refuses to open a directory that has the marker, but a new restore accepts
 * that directory and starts over.
 *
 * @module
 */
import { joinAdvice } from "../../common/ports/advice.ts";
import { type FileHandle, open as openFile, rename, rm, stat } from "node:fs/promises";
import { simpleConfiguration } from "../../core/configuration.ts";
import { type EntryId, nameOf } from "../../core/types.ts";
import { currentVersion } from "../../core/version.ts";
import { archiveFormatOf, archiveSignatureBytes } from "../../common/encoding/archive_formats.ts";
import { CborError, type CborValue, decodeCbor } from "../../common/encoding/cbor.ts";
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { ShapeError } from "../../common/encoding/fields.ts";
import { frameOf } from "../../common/encoding/snapshot_frames.ts";
import { originFrom } from "../../members/continued.ts";
import { mintSuccessorId } from "../../members/lineage.ts";
import { mintMemberId } from "../../members/bootstrap.ts";
import { encodeSnapshotHeader, openSnapshot, SnapshotFormatError } from "../../common/encoding/snapshot_header.ts";
import { realPlatform } from "../../server/open.ts";
import { validateNodeOptions } from "../../server/options.ts";
import type { Platform } from "../../server/platform.ts";
import { type FileSystem, messageOf, StorageError } from "../../common/ports/file_system.ts";
import { createFile, type OutputFile } from "../../common/platform/nonblocking_files.ts";
import { folderOf, lockFileName, NoDirectorySyncError } from "../../common/platform/real_file_system.ts";
import { networkWith } from "../../common/platform/tls_network.ts";
import type { ServiceClientOptions } from "../service/client/options.ts";
import { sequenceAfterLoss } from "../service/sequence.ts";
import { withSequenceGap } from "../service/session_snapshot.ts";
import { FetchError, fetchView } from "../service/client/view_fetch.ts";
import { finishRestoring, restoringName } from "../../storage/directory.ts";
import { FileStorage } from "../../storage/file_storage.ts";
import { realDisk } from "./disk.ts";
import { isError, shareAcrossCopies } from "../../common/ports/errors.ts";
import { nodeCrypto } from "../../common/platform/builtins.ts";
import { absolutePath } from "../../common/platform/paths.ts";
import { isNodeFile } from "../../storage/file_names.ts";

const magic = "balsa-backup";
const formatVersion = 1;
const lengthBytes = 4;
const checksumBytes = 32;
/** Maximum size of the head, in bytes. */
const maxHeadBytes = 4096;
/** Bytes read at a time. */
const readBytes = 1024 * 1024;
/** Maximum number of attempts to save a backup. A new attempt is made when a connection breaks. */
const maxAttempts = 3;

/** A backup cannot be saved, read or restored. The message says what to do. */
export class BackupError extends Error {
  /** The class name, for logs. */
  override readonly name = "BackupError";

  static {
    shareAcrossCopies(this, "BackupError");
  }
}

/** Source cluster, time and size of a backup. */
export interface BackupInfo {
  /** The cluster's name. */
  readonly clusterName: string;
  /** The cluster's id. */
  readonly clusterId: string;
  /** The last log entry that the backup's state includes. */
  readonly last: EntryId;
  /** Cluster time (the clock that the log replicates) of the backup, in milliseconds since the Unix epoch. */
  readonly clusterTimeMs: number;
  /** The file size in bytes. */
  readonly bytes: number;
}

/** Options of {@link saveBackup}. */
export interface SaveBackupOptions extends Pick<ServiceClientOptions, "clusterName" | "tls" | "token"> {
  /** Cancels the backup when aborted. */
  readonly signal?: AbortSignal;
  /** Called with the number of bytes written so far. */
  readonly onProgress?: (bytes: number) => void;
}

/**
 * Saves a point-in-time copy of a running cluster's state to the file `path`. If that file exists, it is overwritten.
 * Works for any replicated state machine. `addresses` are the `HOST:PORT` addresses of nodes of the cluster. The state
 * is read from a follower if there is one.
 */
export async function saveBackup(
  path: string,
  addresses: readonly string[],
  options: SaveBackupOptions = {},
): Promise<BackupInfo & { readonly node: string }> {
  const { clock, network } = realPlatform;
  const ports = { clock, network: networkWith(options.tls, network) };
  let node = "";
  const info = await saveState(path, async () => {
    const view = await fetchView(addresses, { ...options, ...ports });
    node = view.node.id;
    return { ...view.node, chunks: view.chunks };
  }, options);
  return { ...info, node };
}

/** A state to be saved. */
export interface SavedState extends Pick<BackupInfo, "clusterName" | "clusterId"> {
  /** The bytes of a snapshot. If reading them throws a `FetchError`, {@link saveState} requests the state again. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** Saves the state that `open` returns, as {@link saveBackup} does. */
export async function saveState(
  path: string,
  open: () => Promise<SavedState>,
  options: Pick<SaveBackupOptions, "signal" | "onProgress">,
): Promise<BackupInfo> {
  const fail = (reason: string, cause?: unknown): BackupError =>
    new BackupError(`Cannot save ${path}: ${reason}`, { cause });
  const target = absolutePath(path);
  const found = await stat(target).catch(() => null);
  if (found !== null && !found.isFile()) throw fail("it is not a file; give the name of a new or existing file");
  const temporary = `${target}.tmp`;
  for (let attempt = 1;; attempt++) {
    let file: OutputFile | null = null;
    try {
      file = await createFile(temporary);
      const { clusterName, clusterId, chunks } = await open();
      await write(file, [magic, formatVersion, clusterName, clusterId], chunks, options.onProgress);
      await file.sync();
      await file.close();
      file = null;
      const backup = await openBackup(temporary);
      await rename(temporary, target);
      await syncNameOf(target);
      return backup.info;
    } catch (error) {
      await file?.close();
      await rm(temporary, { force: true });
      options.signal?.throwIfAborted();
      // Retry if fetching the state has failed, because the next attempt may reach another node.
      if (!(error instanceof FetchError) || attempt === maxAttempts) throw fail(messageOf(error), error);
    }
  }
}

async function write(
  file: OutputFile,
  head: readonly CborValue[],
  chunks: AsyncIterable<Uint8Array>,
  onProgress: (bytes: number) => void = () => {},
): Promise<void> {
  const hash = nodeCrypto().createHash("sha256");
  let written = 0;
  const append = async (bytes: Uint8Array): Promise<void> => {
    for (let at = 0; at < bytes.length;) at += await file.write(bytes.subarray(at));
    written += bytes.length;
  };
  const writer = new CborWriter();
  const begin = frameOf(writer, () => writer.value(head));
  hash.update(begin);
  await append(begin);
  for await (const chunk of chunks) {
    hash.update(chunk);
    await append(chunk);
    onProgress(written);
  }
  await append(hash.digest());
}

/**
 * Makes a file's directory entry durable, if the file system supports that. The file's content must already be durable.
 */
export async function syncNameOf(path: string): Promise<void> {
  await realPlatform.fileSystem(folderOf(path)).syncDirectory().catch((error) => {
    if (!(error instanceof NoDirectorySyncError)) throw error;
  });
}

/** A backup with a correct checksum. */
export interface Backup {
  /** The backup's source cluster, time and size. */
  readonly info: BackupInfo;
  /** Returns the bytes of the snapshot, starting at offset `from` (default 0). */
  readonly chunks: (from?: number) => AsyncIterable<Uint8Array>;
}

/** Opens a backup, and reads all of it to check for damage. Throws a {@link BackupError}. */
export async function openBackup(path: string): Promise<Backup> {
  return await backupIn(absolutePath(path), path);
}

/** A file's path, or a file that its owner keeps open. */
type Source = string | FileHandle;

/** Like {@link openBackup}. `name` is used in error messages. */
export async function backupIn(source: Source, name: string): Promise<Backup> {
  const fail = (reason: string, cause?: unknown): BackupError =>
    new BackupError(`Cannot use ${name}: ${reason}`, { cause });
  const damaged = "it is damaged, or an incomplete copy; copy it again, or use another backup";
  try {
    const stats = await (typeof source === "string" ? stat(source) : source.stat());
    if (stats.isDirectory()) throw fail("it is a directory; give one of the backups in it");
    const isStream = stats.isFIFO() || stats.isSocket();
    if (isStream) throw fail("it is a pipe; give a file, or pipe the backup into balsa snapshot with - as the file");
    const { size } = stats;
    const { head, headEnd } = await readHead(source);
    if (head === null) throw fail(await whyNoBackup(source));
    const [found, version, clusterName, clusterId] = head;
    if (found !== magic || typeof clusterName !== "string" || typeof clusterId !== "string") throw fail(damaged);
    if (version !== formatVersion) {
      throw fail(`it has format ${version}; this version of Balsa reads format ${formatVersion}`);
    }
    const end = size - checksumBytes;
    const hash = nodeCrypto().createHash("sha256");
    for await (const bytes of read(source, 0, end)) hash.update(bytes);
    const [checksum = new Uint8Array()] = await Array.fromAsync(read(source, Math.max(0, end), size));
    if (!hash.digest().equals(checksum)) throw fail(damaged);
    const chunks = (from = 0): AsyncIterable<Uint8Array> => read(source, headEnd + from, end);
    const snapshot = read(source, headEnd, end);
    const { header } = await openSnapshot(snapshot).finally(() => snapshot.return(undefined));
    const { applied: last, clusterTimeMs } = header;
    return { info: { clusterName, clusterId, last, clusterTimeMs, bytes: size }, chunks };
  } catch (error) {
    if (error instanceof BackupError) throw error;
    throw fail(error instanceof SnapshotFormatError ? `${damaged} (${error.message})` : messageOf(error), error);
  }
}

/** Says what to do with a file that does not begin like a backup. */
async function whyNoBackup(source: Source): Promise<string> {
  const [start = new Uint8Array()] = await Array.fromAsync(read(source, 0, archiveSignatureBytes));
  const format = archiveFormatOf(start);
  if (format === null) return "it is not a Balsa backup; create one with: balsa snapshot save FILE";
  return `it is compressed or archived (${format}); unpack it first`;
}

/**
 * Returns the cluster id from a file's head, or null if the file does not begin like a backup. The file may be
 * incomplete.
 */
export async function clusterIdOfBackup(path: string): Promise<string | null> {
  const clusterId = (await readHead(path)).head?.[3];
  return typeof clusterId === "string" ? clusterId : null;
}

async function readHead(source: Source): Promise<{ head: readonly CborValue[] | null; headEnd: number }> {
  const [first = new Uint8Array()] = await Array.fromAsync(read(source, 0, lengthBytes + maxHeadBytes));
  const headEnd = lengthBytes +
    (first.length < lengthBytes ? 0 : new DataView(first.buffer, first.byteOffset).getUint32(0));
  return { head: headEnd > first.length ? null : decodeHead(first.subarray(lengthBytes, headEnd)), headEnd };
}

/** Returns the fields of the head; null if the file is not a backup. */
function decodeHead(bytes: Uint8Array): readonly CborValue[] | null {
  try {
    const item = decodeCbor(bytes);
    return Array.isArray(item) && item[0] === magic ? item : null;
  } catch (error) {
    if (error instanceof CborError) return null;
    throw error;
  }
}

async function* read(source: Source, from: number, to: number): AsyncGenerator<Uint8Array> {
  const file = typeof source === "string" ? await openFile(source, "r") : source;
  try {
    for (let at = from; at < to;) {
      const length = Math.min(readBytes, to - at);
      const { bytesRead, buffer } = await file.read(new Uint8Array(length), 0, length, at);
      if (bytesRead === 0) return;
      at += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
  } finally {
    if (file !== source) await file.close();
  }
}

/** Options of {@link restoreBackup}: the first node of a new cluster. */
export interface RestoreOptions {
  /** The node's name, which must sort first among the names in `peers`. */
  readonly id: string;
  /** The addresses of all nodes of the new cluster by name, as in each node's `peers` option. */
  readonly peers: Readonly<Record<string, string>>;
  /** The node's data directory, which must not have a node's files. */
  readonly dataDir: string;
  /** The name of the new cluster; default "balsa". */
  readonly clusterName?: string;
  /** The platform on which to create the directory; defaults to the local machine. */
  readonly platform?: Platform;
}

/**
 * Creates the data directory of a new cluster's first node. On failure it throws a {@link BackupError} and changes
 * nothing.
 */
export async function restoreBackup({ info, chunks }: Backup, options: RestoreOptions): Promise<void> {
  const { id, peers, dataDir, clusterName = "balsa", platform = realDisk } = options;
  validateNodeOptions({ ...options, listen: "127.0.0.1:0" });
  const [first = id] = Object.keys(peers).sort();
  if (id !== first) {
    throw new BackupError(
      `Cannot restore ${id}: only ${first}, the first node of the new cluster, is restored. ` +
        `${joinAdvice(id, peers[first])}: it gets the state from ${first}`,
    );
  }
  const { random, clock } = platform;
  const fileSystem = platform.fileSystem(dataDir);
  const names = await fileSystem.list().catch((error): string[] => {
    if (isError(error) && "code" in error && error.code === "ENOENT") return [];
    throw new BackupError(`Cannot restore into ${dataDir}: ${messageOf(error)}`, { cause: error });
  });
  if (names.some(isNodeFile) && !names.includes(restoringName)) {
    throw new BackupError(
      `Cannot restore into ${dataDir}: it is not empty. Give a new directory, or move the existing files away`,
    );
  }
  const memberId = mintMemberId(id, random);
  const others = Object.keys(peers).filter((name) => name !== id).map((name) => mintMemberId(name, random));
  const addresses = new Map([memberId, ...others].map((member) => [member, peers[nameOf(member)] ?? ""]));
  // The backup does not record which cluster version (see `core/version.ts`) its state requires. So use the highest
  // version that this release supports.
  const configuration = simpleConfiguration([memberId], others, {
    addresses,
    formerAddresses: [],
    version: currentVersion,
  });
  const snapshot = { last: info.last, configuration };
  const hardState = { currentTerm: info.last.term, votedFor: null };
  try {
    await using storage = await FileStorage.open({
      fileSystem,
      clusterName,
      newMemberId: memberId,
      clock,
      isRestoring: true,
    });
    const origin = originFrom([info.clusterId]);
    await storage.meta.update(() => ({ clusterId: mintSuccessorId(origin, clock, random), origin }));
    await storage.write({ hardState, logStart: null, entries: [] });
    await storage.saveSnapshot(snapshot, forNewCluster(chunks(), clock.wallMs()));
    await storage.write({ hardState: null, logStart: snapshot, entries: [] });
    await finishRestoring(fileSystem);
  } catch (error) {
    const belongsToOther = error instanceof StorageError && ["locked", "foreign"].includes(error.code);
    if (!belongsToOther) await undoRestore(fileSystem, names);
    const isKnown = error instanceof StorageError || error instanceof ShapeError || error instanceof CborError;
    if (!isKnown) throw error;
    throw new BackupError(`Cannot restore into ${dataDir}: ${error.message}`, { cause: error });
  }
}

/** Deletes the files of a failed restore. `before` lists the files that the restore found. */
async function undoRestore(fileSystem: FileSystem, before: readonly string[]): Promise<void> {
  const names = await fileSystem.list().catch(() => []);
  const written = names.filter((name) => isNodeFile(name) && name !== restoringName);
  if (!before.includes(lockFileName)) written.push(lockFileName);
  // Remove the marker last, so that no node can open a partly deleted directory.
  for (const name of [...written, restoringName]) await fileSystem.remove(name).catch(() => {});
}

/**
 * Yields the bytes of a snapshot for a new cluster. The snapshot contains the counter that generates session ids, lease
 * ids and fencing tokens. The former cluster may have issued more of these after the backup was saved. This function
 * advances the counter past all of them, so that the new cluster does not issue them again.
 */
async function* forNewCluster(chunks: AsyncIterable<Uint8Array>, nowMs: number): AsyncGenerator<Uint8Array> {
  const { header, chunks: machine } = await openSnapshot(chunks);
  yield encodeSnapshotHeader(header);
  yield* withSequenceGap(machine, (sequence) => sequenceAfterLoss(sequence, header.clusterTimeMs, nowMs));
}
