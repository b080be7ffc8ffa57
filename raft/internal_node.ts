/**
 * Like `internal.ts`, for the names that load a node's storage or membership. The client commands do without them.
 *
 * @module
 */
export {
  adoptDataDirectory,
  chooseDirectory,
  type DecidedDirectory,
  decidesAlone,
  type DirectoryReport,
  dropCommands,
  findForeignCommands,
  findLoss,
  inspectDataDirectory,
  summarizeDataDirectory,
} from "./rsm/admin/disk.ts";
export {
  type Backup,
  BackupError,
  backupIn,
  type BackupInfo,
  type HeldBackup,
  holdBackup,
  layerOf,
  restoreBackup,
  saveBackupOver,
} from "./rsm/admin/backup.ts";
export { isDataDirectory, offlineStoreOptions } from "./rsm/admin/offline_node.ts";
export { checkNode, type NodeFindings } from "./server/open.ts";
export type { DirectoryLoss } from "./rsm/admin/loss.ts";
export type { LogPoint, ReplayLimit } from "./rsm/admin/replay.ts";
