/**
 * Internal entry point: exports the non-public parts of `raft/` that the command-line tool (`shell/`) needs. It also
 * exports the public `consoleLog`, for the MapReduce processes. If they imported `consoleLog` from the package's root
 * module, they would needlessly load the key/value store.
 *
 * This module is unstable: it is not among the package's exports and may change in any release. If the shell needs
 * another name, re-export the name here, directly from the file that declares it. Do not publish it in `mod.ts`.
 *
 * @module
 */
export {
  adoptDataDirectory,
  type Backup,
  type BackupInfo,
  checkNode,
  chooseDirectory,
  consoleLog,
  type ConsoleLogOptions,
  type DecidedDirectory,
  type DirectoryReport,
  eventLevels,
  EventLog,
  exposureProblem,
  inspectDataDirectory,
  type MemberList,
  type MembersClientOptions,
  nameOf,
  type NodeFindings,
  openBackup,
  realClock,
  recoverDataDirectory,
  restoreBackup,
  saveBackup,
  type Tell,
  tokenProblem,
} from "./mod.ts";
export { decodeText, eachLine, TextError } from "./encoding/text.ts";
export { slowLookupMs } from "./ports/resolver.ts";
export { quote, truncate } from "./encoding/truncate.ts";
export { isLoopback, parseAddress, portInUse } from "./ports/network.ts";
export { clusterIdOfBackup } from "./admin/backup.ts";
export { StorageError } from "./ports/file_system.ts";
export type { LogPoint, ReplayLimit } from "./admin/replay.ts";
export { programIn, type StoredProgram } from "./replicate/stored_program.ts";
export { splitAddress } from "./ports/split_address.ts";
export { readAddress, readPeers, readServers } from "./settings/addresses.ts";
export {
  bytes,
  dashed,
  days,
  Flags,
  mebibytes,
  milliseconds,
  readAmount,
  type Scale,
  seconds,
} from "./settings/flags.ts";
export { missingUnit, missingUnits } from "./settings/missing_units.ts";
export {
  logFormats,
  readNodeSettings,
  readTls,
  type ServerSettings,
  settingNames,
} from "./settings/server_settings.ts";
export { parseFile, plainNumber, type SettingValue } from "./settings/syntax.ts";
export { UsageError } from "./settings/usage_error.ts";
export { readSwitch, readVariable, variableOf } from "./settings/environment.ts";
export { isUnknownKind } from "./service/client/call_error.ts";
export { RpcConnectError } from "./wire/rpc_client.ts";
export { stalledMs } from "./embed/health.ts";
export { sleep } from "./ports/clock.ts";
