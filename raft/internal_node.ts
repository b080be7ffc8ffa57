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
  findForeignCommands,
  inspectDataDirectory,
  recoverWithout,
} from "./admin/disk.ts";
export {
  type Backup,
  BackupError,
  backupIn,
  type BackupInfo,
  clusterIdOfBackup,
  openBackup,
  restoreBackup,
  saveBackup,
} from "./admin/backup.ts";
export { checkNode, type NodeFindings } from "./embed/open.ts";
export type { LogPoint, ReplayLimit } from "./admin/replay.ts";
