/**
 * Balsa: a fault-tolerant, linearizable key/value store on Raft, and a library for replicating your own state.
 *
 * - {@link KvServer} and {@link Clerk}: the key/value store and its client, with {@link Lock}, {@link Election} and
 *   {@link Barrier}.
 * - {@link replicate}: replicates your own state, which is changed by functions that you define.
 * - {@link ShardServer}, {@link ShardController} and {@link ShardClerk}: the store, sharded over several groups of servers.
 * - {@link MembersClient} changes a cluster's members; {@link TokensClient} manages its access tokens.
 *
 * **This module is the stable API**, and all that most programs need. `@balsa/balsa/raft`, `@balsa/balsa/kv` and
 * `@balsa/balsa/testing` are low-level entry points, for custom state machines, platforms and tools.
 *
 * @example Three servers, and a Clerk
 * ```ts
 * import { Clerk, KvServer } from "@balsa/balsa";
 *
 * const peers = { n1: "127.0.0.1:17301", n2: "127.0.0.1:17302", n3: "127.0.0.1:17303" };
 * const dir = await Deno.makeTempDir();
 * await using _n1 = await KvServer.start({ id: "n1", listen: peers.n1, peers, dataDir: `${dir}/n1` });
 * await using _n2 = await KvServer.start({ id: "n2", listen: peers.n2, peers, dataDir: `${dir}/n2` });
 * await using _n3 = await KvServer.start({ id: "n3", listen: peers.n3, peers, dataDir: `${dir}/n3` });
 *
 * await using clerk = new Clerk(Object.values(peers));
 * await clerk.put("color", "blue");
 * await clerk.append("color", "-green");
 * console.log(await clerk.get("color")); // blue-green
 * ```
 *
 * @module
 */
export {
  CallError,
  type CallErrorReason,
  type ClientWaiting,
  CommandError,
  connect,
  type Connected,
  type ConnectOptions,
  consoleLog,
  type ConsoleLogOptions,
  type EffectContext,
  type EventLevel,
  type EventName,
  type Follow,
  type KeptToken,
  type LogFormat,
  type MachineOptions,
  type Member,
  type MemberList,
  MembersClient,
  type MembersClientOptions,
  MembersError,
  MemoryPlatform,
  type NodeEvent,
  type NodeId,
  type NodeOptions,
  NodeOptionsError,
  NotDoneError,
  type NotDoneReason,
  type PeerConnection,
  type Platform,
  type ProgramOptions,
  type RaftLimits,
  type ReadFunction,
  type ReadonlyState,
  realPlatform,
  type RefusalReason,
  replicate,
  type Replicated,
  type ReplicatedArgument,
  type ReplicatedCallOptions,
  type ReplicatedCalls,
  type ReplicatedCommand,
  type ReplicatedContext,
  type ReplicatedEffect,
  ReplicatedMap,
  type ReplicatedRange,
  type ReplicateOptions,
  type ServiceCallOptions,
  type ServiceClientOptions,
  type ServiceOptions,
  type ServiceReadOptions,
  type ServiceStatus,
  StateError,
  type Timing,
  TlsFilesError,
  type TlsOptions,
  type Token,
  type TokenRights,
  TokensClient,
  type WaitingReason,
} from "./raft/mod.ts";

export {
  type AcquireOptions,
  type AcquireResult,
  type Append,
  type BackupSchedule,
  Barrier,
  type CallOptions,
  Clerk,
  ClerkError,
  type ClerkErrorCode,
  type ClerkOptions,
  CompactedError,
  type Consistency,
  type CountOptions,
  type Delete,
  Election,
  type ElectionClerk,
  type ElectionLeader,
  type FoundStore,
  type GetOptions,
  type GroupId,
  type GroupReport,
  type Groups,
  type GroupWait,
  HeldLease,
  HeldLock,
  type Increment,
  type JoinOptions,
  type KeyAndVersion,
  type KeyCalls,
  type KeyRange,
  type KeyWrite,
  type KnownGroup,
  KvServer,
  type KvServerOptions,
  type KvStatus,
  type Lead,
  Leadership,
  type LeadOptions,
  type LeaseClerk,
  type LeaseOptions,
  type LeaseState,
  type LeaveOptions,
  Lock,
  type LockClerk,
  type LockOptions,
  type LockState,
  type MemoryServerOptions,
  type OpenKvEntry,
  type Page,
  type Placement,
  type PrefixSize,
  type Put,
  type PutIfVersionResult,
  type PutOptions,
  type PutWithLease,
  type RangeEntry,
  type RangeOptions,
  type ReadResult,
  type RenewedLease,
  type SettleOptions,
  type ShardChange,
  ShardClerk,
  type ShardConfiguration,
  ShardController,
  type ShardControllerOptions,
  type ShardLoss,
  type ShardRefusal,
  ShardServer,
  type ShardServerOptions,
  type ShardsLease,
  type ShardsLeaseOptions,
  type SizesOptions,
  type SnapshotEntry,
  type SnapshotOptions,
  type StoreCalls,
  type StoreCallsOptions,
  type Transaction,
  type TransactionComparison,
  type Value,
  Watch,
  type WatchEvent,
  type WatchOptions,
  type WatchTarget,
} from "./kv/mod.ts";
