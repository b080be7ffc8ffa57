/**
 * Internal entry point: exports the non-public parts of `raft/` that the command-line tool (`shell/`) needs. It also
 * exports a few public names, for the client commands and the child processes, which start sooner without the whole
 * package. Names that load a node's storage or membership belong in `internal_node.ts`.
 *
 * This module is unstable: it is not among the package's exports and may change in any release. If the shell needs
 * another name, re-export the name here, directly from the file that declares it. Do not publish it in `mod.ts`.
 *
 * @module
 */
export { consoleLog, type ConsoleLogOptions, eventLevels, EventLog, type Tell } from "./monitoring/events.ts";
export { exposureProblem, tokenProblem } from "./service/tokens.ts";
export { type MemberList, MembersClient, type MembersClientOptions } from "./members/client.ts";
export { nameOf } from "./core/types.ts";
export { decodeText, eachLine, TextError } from "./encoding/text.ts";
export { realNetwork } from "./platform/real_network.ts";
export { slowLookupMs } from "./platform/resolver.ts";
export { quote, truncate } from "./encoding/truncate.ts";
export { isLoopback, parseAddress, portInUse } from "./ports/network.ts";
export { messageOf, StorageError } from "./ports/file_system.ts";
export { splitAddress } from "./ports/split_address.ts";
export { isCrashCode, pipeReadsHoldThreads } from "./platform/operating_system.ts";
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
export { TokensClient } from "./service/client/tokens_client.ts";
export { RpcConnectError } from "./wire/rpc_client.ts";
export { stalledMs } from "./embed/health.ts";
export { realClock, sleep } from "./ports/clock.ts";
export { FetchError, FetchRefusedError } from "./service/client/view_fetch.ts";
