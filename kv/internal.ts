/**
 * Internal entry point. The shell (the `balsa` command) needs some names from `kv/` that the package's root module does
 * not export. This module exports them.
 *
 * This module is unstable. It is not among the package's exports and may change in any release. If the shell needs
 * another name, re-export the name here, directly from its source file. Do not add it to `mod.ts`, which is public.
 *
 * @module
 */
export {
  type BackupContents,
  type BackupSchedule,
  type ClientWaiting,
  ConnectDoor,
  contentsOf,
  contentsOfShards,
  entriesOf,
  entriesOfShards,
  type FoundStore,
  type GroupReport,
  type GroupWait,
  isOfShards,
  type KeyWrite,
  type LeaseState,
  maxValueBytes,
  type OpenKvEntry,
  openShardsBackup,
  type Page,
  restoreShardsBackup,
  saveShardsBackup,
  type ShardChange,
  type ShardConfiguration,
  type ShardLoss,
  type ShardsBackup,
  type ShardStatus,
  ShardTokens,
  type SnapshotOptions,
  type TransactionComparison,
  waitsOf,
  waitText,
  type WatchTarget,
} from "./mod.ts";
export { parseTransaction, transactionResultToJson } from "./client/transaction_json.ts";
export { maxKeyBytes, maxKeyTtlMs, maxTtlMs, minTtlMs } from "./limits.ts";
export { describeQuota } from "./server/quota.ts";
export { type PastKeys, pastKeysIn } from "./past_keys.ts";
export { backupGroup, groupOfCluster } from "./shards/config.ts";
export { checkShardServer } from "./shards/server/server.ts";
export { shardsBackupOf } from "./shards/client/backup.ts";
