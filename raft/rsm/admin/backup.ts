/**
 * Saves a backup of a running cluster, and starts a new cluster from one. `raft/backup/` has the parts that need no
 * client: the file's format, and the new data directory.
 *
 * A service's backup includes client sessions, so deduplication still works: if a client retries a command that was
 * executed before the backup, the new cluster does not execute the command again. Leases and locks keep their original
 * expiry times.
 *
 * @module
 */
import { type Backup, BackupError, type BackupInfo, type SavedState, saveFile } from "../../backup/file.ts";
import { type BackupLayer, layerOf } from "../../backup/layers.ts";
import { logStateOf } from "../../backup/log_backup.ts";
import { checkIsFirst, createCluster, failureOf, type FirstNode } from "../../backup/new_cluster.ts";
import { encodeSnapshotHeader, openSnapshot } from "../../common/encoding/snapshot_header.ts";
import { absolutePath } from "../../common/platform/paths.ts";
import type { Network } from "../../common/ports/network.ts";
import { networkWith } from "../../common/platform/tls_network.ts";
import { isError } from "../../common/errors/errors.ts";
import { realPlatform } from "../../server/open.ts";
import { invalidNodeOption, validateNodeOptions } from "../../server/options.ts";
import type { Platform } from "../../server/platform.ts";
import { isNodeFile, restoringName } from "../../storage/file_names.ts";
import type { ServiceClientOptions } from "../service/client/contracts/options.ts";
import { FetchError, fetchView } from "../service/client/view_fetch.ts";
import { clusterScale, sequenceAfterLoss } from "../service/sequence.ts";
import { asRestoredBackup } from "../service/session_snapshot.ts";
import { realDisk } from "./disk.ts";
import { OptionsCheck, tlsKind } from "../../common/arguments.ts";

export { backupIn, type HeldBackup, holdBackup, openBackup, syncNameOf } from "../../backup/file.ts";
export { type Backup, BackupError, type BackupInfo, layerOf, type SavedState };

/** Maximum number of attempts to save a backup. A new attempt is made when a connection breaks. */
const maxAttempts = 3;

/** Options of {@link saveBackup}. */
export interface SaveBackupOptions extends Pick<ServiceClientOptions, "clusterName" | "tls" | "token"> {
  /** Cancels the backup when aborted. */
  readonly signal?: AbortSignal;
  /** Called with the number of bytes written so far. */
  readonly onProgress?: (bytes: number) => void;
}

const saveCheck = new OptionsCheck<SaveBackupOptions>(TypeError, {
  clusterName: "string",
  tls: tlsKind,
  token: "string",
  signal: "signal",
  onProgress: "function",
});

/**
 * Saves a point-in-time copy of a running cluster's state to the file `path`. If that file exists, it is overwritten.
 * Works for any replicated state machine. `addresses` are the `HOST:PORT` addresses of nodes of the cluster. The state
 * is read from a follower if there is one.
 */
export function saveBackup(
  path: string,
  addresses: readonly string[],
  options: SaveBackupOptions = {},
): Promise<BackupInfo & { readonly node: string }> {
  return saveCheck.rejection("saveBackup()", options) ?? saveBackupOver(realPlatform.network, path, addresses, options);
}

/** Like {@link saveBackup}, but reaches the nodes over `network`. */
export async function saveBackupOver(
  network: Network,
  path: string,
  addresses: readonly string[],
  options: SaveBackupOptions & Pick<ServiceClientOptions, "ownNode">,
): Promise<BackupInfo & { readonly node: string }> {
  const { clock } = realPlatform;
  const ports = { clock, network: networkWith(options.tls, network) };
  let node = "";
  const info = await saveState(path, async () => {
    const view = await fetchView(addresses, { ...options, ...ports });
    node = view.node.id;
    return { ...view.node, chunks: view.chunks };
  }, options);
  return { ...info, node };
}

/** Saves the state that `open` returns, as {@link saveBackup} does. After a `FetchError`, it calls `open` again. */
export async function saveState(
  path: string,
  open: () => Promise<SavedState>,
  options: Pick<SaveBackupOptions, "signal" | "onProgress">,
): Promise<BackupInfo> {
  const target = absolutePath(path);
  for (let attempt = 1;; attempt++) {
    try {
      return await saveFile(target, open, options, path);
    } catch (error) {
      // The next attempt may reach another node.
      const hasFetchFailed = error instanceof BackupError && error.cause instanceof FetchError;
      if (!hasFetchFailed || attempt === maxAttempts) throw error;
    }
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

const restoreCheck = new OptionsCheck<RestoreOptions>(invalidNodeOption, {
  id: "unchecked",
  peers: "unchecked",
  dataDir: "unchecked",
  clusterName: "unchecked",
  platform: "object",
});

/**
 * Creates the data directory of a new cluster's first node. On failure it throws a {@link BackupError} and changes
 * nothing.
 */
export async function restoreBackup(backup: Backup, options: RestoreOptions): Promise<void> {
  const { info, chunks } = backup;
  restoreCheck.assert("restoreBackup()", options);
  const { id, peers, dataDir, clusterName = "balsa", platform = realDisk } = options;
  validateNodeOptions({ ...options, listen: "127.0.0.1:0" });
  const { random, clock } = platform;
  const fileSystem = platform.fileSystem(dataDir);
  const node: FirstNode = { action: "restore", id, peers, clusterName, fileSystem, clock, random };
  checkIsFirst(node);
  // Check before the lock too, which would leave a file in somebody's directory.
  await checkIsEmpty(node);
  const layer = await layerOf(chunks());
  await createCluster(node, async () => {
    await checkIsEmpty(node);
    const formerIds = [info.clusterId];
    if (layer === "log") return { layer, formerIds, ...await logStateOf(backup) };
    return { layer, formerIds, last: info.last, chunks: forNewCluster(chunks(), layer, clock.wallMs()) };
  });
}

/** Throws if the directory has a node's files, unless their restore was interrupted. */
async function checkIsEmpty(node: FirstNode): Promise<void> {
  const names = await node.fileSystem.list().catch((error): string[] => {
    if (isError(error) && "code" in error && error.code === "ENOENT") return [];
    throw failureOf(node, error);
  });
  if (names.includes(restoringName) || !names.some(isNodeFile)) return;
  throw failureOf(node, "it is not empty. Give a new directory, or move the existing files away");
}

/**
 * Yields the bytes of a snapshot for a new cluster. A service's snapshot contains the counter that generates session
 * ids, lease ids and fencing tokens. The former cluster may have issued more of these after the backup was saved. This
 * function advances the counter past all of them, so that the new cluster does not issue them again.
 */
async function* forNewCluster(
  chunks: AsyncIterable<Uint8Array>,
  layer: BackupLayer,
  nowMs: number,
): AsyncGenerator<Uint8Array> {
  const { header, chunks: state } = await openSnapshot(chunks);
  yield encodeSnapshotHeader(header);
  if (layer !== "service") return yield* state;
  yield* asRestoredBackup(state, (sequence) => sequenceAfterLoss(sequence, header.clusterTimeMs, nowMs, clusterScale));
}
