/**
 * Backups of a sharded store. A backup saves the shards of all groups to one file. That file can be restored into a new
 * store, whose groups need not match the original ones. A *group* is a Raft cluster, and a *configuration* is a
 * numbered assignment of shards to groups.
 *
 * **The file** has the same format as a cluster's backup (`raft/admin/backup.ts`). It contains the snapshot of an
 * imaginary group that serves all shards (`shards/machine/snapshot.ts`), so each shard is complete: keys, versions,
 * leases, locks and client sessions. The snapshot's configuration holds the number of shards and the access tokens.
 *
 * **Consistency.** Each group's shards are saved as of one point in time after the backup started. That point differs
 * between groups, and shards may move during the backup. At most one group serves a shard at a time, and only that
 * group is sure to have all of the shard's acknowledged writes. So the backup polls the groups of the newest
 * configuration. When a group reports that it serves a shard that has not been saved yet, the backup copies the shard
 * from that group. Polling continues until all shards are saved.
 *
 * **Restore.** The restoring program poses as the first group of the new store, with the id {@link backupGroup}. This
 * *backup group* serves no clients. Next, the real groups join. Then the backup group leaves, and hands its shards over
 * as any departing group does. The joining groups therefore need no special code: a shard is served only once it is
 * complete, and calls for incomplete shards wait. The controller's configurations record which of these steps are done.
 * If the restore is interrupted, the groups wait until the restore is started again with the same backup. The restoring
 * program may then use a different address.
 *
 * @module
 */
import { Clerk } from "../../client/clerk.ts";
import type { CallOptions, ClerkOptions, SnapshotOptions } from "../../client/options.ts";
import type { SnapshotEntry } from "../../operations/answers.ts";
import type { BackupContents } from "../../machine/machine.ts";
import { exportedTtlMs } from "../../operations/queries.ts";
import { endOfPrefix } from "../../values.ts";
import { ShardController } from "./controller.ts";
import { writeOf } from "../controller/configurations.ts";
import { indexOfSnapshot, MergedSnapshot, shardFromSnapshot } from "../machine/snapshot.ts";
import { type GroupWait, waitFor, waitsOf, waitText } from "../machine/status.ts";
import {
  backupGroup,
  clusterNameOf,
  controllerClusterName,
  firstConfiguration,
  type GroupId,
  type Groups,
  isGivenUp,
  noGroup,
  type ShardChange,
  type ShardConfiguration,
} from "../config.ts";
import { copyKey, CopyReaders, copyThresholds, type FrozenCopy, type HostedShard } from "../machine/state.ts";
import {
  chunkReply,
  type GroupRequest,
  groupStatusReply,
  groupViewRequest,
  notGivenReply,
  readGroupRequest,
  stepDoneReply,
} from "../protocol.ts";
import { newStoreId, restoredSequence, storeNameOf } from "../store_identity.ts";
import {
  type Backup,
  openBackup,
  type SaveBackupOptions,
  type SavedState,
  saveState,
} from "../../../raft/admin/backup.ts";
import type { CborValue } from "../../../raft/encoding/cbor.ts";
import { CborError } from "../../../raft/encoding/cbor.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import { BackupError, type BackupInfo } from "../../../raft/admin/backup.ts";
import { encodeSnapshotHeader, openSnapshot } from "../../../raft/node/state_machine.ts";
import {
  advertisedAddress,
  type NodeOptions,
  NodeOptionsError,
  realPlatform,
  type ServedPort,
  servePort,
} from "../../../raft/embed/open.ts";
import { sleep } from "../../../raft/ports/clock.ts";
import { isLoopback, isUnspecified, parseAddress } from "../../../raft/ports/network.ts";
import { defineThresholds } from "../../../raft/hooks/thresholds.ts";
import { networkWith } from "../../../raft/platform/tls_network.ts";
import { refusalReply } from "../../../raft/wire/reply.ts";
import type { BodyWriter } from "../../../raft/wire/rpc.ts";
import { FetchError, fetchView } from "../../../raft/service/client/view_fetch.ts";
import type { Caller } from "../../../raft/wire/rpc_server.ts";

/** Time without progress, in milliseconds, after which a backup stops waiting for shards that are moving. */
const stallTimeoutMs = 30_000;

/** Interval between two polls of the groups, in milliseconds. */
const pollMs = 200;

/** Returns whether a backup was taken from a sharded store. */
export function isOfShards({ clusterName }: Pick<BackupInfo, "clusterName">): boolean {
  return clusterName === clusterNameOf(backupGroup);
}

/**
 * Saves all shards of a running sharded store to a file, replacing the file if it exists. Each group's shards are saved
 * as of one point in time. `controllers` are the addresses of the controller's servers, `HOST:PORT`.
 */
export async function saveShardsBackup(
  path: string,
  controllers: readonly string[],
  options: SaveBackupOptions = {},
): Promise<BackupInfo> {
  await using controller = new ShardController(controllers, clientOptionsOf(options));
  return await saveState(path, () => stateOfShards(controller, options), options);
}

/** Options for saving a backup. Only the simulator passes a platform. */
type SaveOptions = SaveBackupOptions & Pick<NodeOptions, "platform">;

function clientOptionsOf({ tls, token, platform = realPlatform }: SaveOptions): ClerkOptions {
  const { network, clock, random } = platform;
  return { tls, token, network, clock, random };
}

/** Returns the state that {@link saveShardsBackup} saves. The groups are queried lazily, as the chunks are read. */
export async function stateOfShards(controller: ShardController, options: SaveOptions): Promise<SavedState> {
  const configuration = await controller.query(undefined, { signal: options.signal });
  if (configuration === null || Object.keys(configuration.groups).length === 0) {
    throw new BackupError("the store has no group that owns the shards; see: balsa shards status");
  }
  const chunks = allShards(configuration, controller, options);
  return { clusterName: clusterNameOf(backupGroup), clusterId: storeNameOf(configuration.store), chunks };
}

async function* allShards(
  first: ShardConfiguration,
  controller: ShardController,
  options: SaveOptions,
): AsyncGenerator<Uint8Array> {
  const { clock } = options.platform ?? realPlatform;
  const merged = new MergedSnapshot();
  const saved = new Set<GroupId>();
  let lastProgressMs = clock.monotonicMs();
  while (merged.shards.size < first.shards.length) {
    const configuration = await controller.query(undefined, { signal: options.signal }) ?? first;
    if (configuration.store !== first.store) {
      throw new BackupError("the store was replaced during the backup; start a new backup");
    }
    const reports = await controller.statuses(configuration);
    // An unreachable group may hold the only copy of a shard.
    const silent = waitsOf(reports, configuration).find((wait) => wait.silent !== null);
    if (silent !== undefined) {
      const cause = new FetchError(waitText(silent));
      throw new BackupError(`${cause.message}; see: balsa shards status`, { cause });
    }
    const sizeBefore = merged.shards.size;
    for (const { group, latest } of reports) {
      // A lost shard is in the snapshot if its transfer has not begun.
      const states = saved.has(group) ? ["serving"] : ["serving", "lost"];
      const isUseful = latest?.shards.some(({ shard, state }) => states.includes(state) && !merged.shards.has(shard));
      if (!isUseful) continue;
      const { header, chunks } = await openSnapshot(await viewOf(group, configuration, options));
      if (saved.size === 0) {
        const applied = { index: first.number, term: 0 };
        const { clusterTimeMs } = header;
        yield encodeSnapshotHeader({ clusterTimeMs, applied, replicaDigest: null, machineDigest: null });
        yield merged.begin(backupGroup, first);
      }
      saved.add(group);
      yield* merged.add(chunks);
    }
    if (merged.shards.size > sizeBefore) lastProgressMs = clock.monotonicMs();
    else if (clock.monotonicMs() - lastProgressMs < stallTimeoutMs) await sleep(clock, pollMs, options.signal);
    else {
      const count = first.shards.length - merged.shards.size;
      throw new BackupError(
        `${count} shards are stuck moving between groups; see: balsa shards status`,
      );
    }
  }
  yield* merged.end();
}

/** Returns the snapshot of a group. */
async function viewOf(
  group: GroupId,
  { known }: ShardConfiguration,
  { tls, token, signal, platform: { clock, network } = realPlatform }: SaveOptions,
): Promise<AsyncIterable<Uint8Array>> {
  const ports = { clock, network: networkWith(tls, network) };
  const to = { ...ports, clusterName: clusterNameOf(group), token, signal, request: groupViewRequest };
  try {
    return (await fetchView(known[group]?.servers ?? [], to)).chunks;
  } catch (error) {
    throw error instanceof FetchError ? new FetchError(`group ${group}: ${error.message}`, error.isForbidden) : error;
  }
}

/** A verified backup of a sharded store: its checksum is correct, and it contains all shards. */
export interface ShardsBackup {
  /** Which store the backup was taken from and when, and its size. */
  readonly info: BackupInfo;
  /** A configuration from the time of the backup. */
  readonly configuration: ShardConfiguration;
  /** For each shard number, the byte offset to pass to `chunks` to read that shard. */
  readonly offsets: ReadonlyMap<number, number>;
  /** The cluster time of the backup, in milliseconds since the Unix epoch. */
  readonly clusterTimeMs?: number;
  /** See `Backup`. */
  readonly chunks: Backup["chunks"];
}

/** Opens a backup of a sharded store, and reads all of it to check for damage. Throws a `BackupError`. */
export async function openShardsBackup(path: string): Promise<ShardsBackup> {
  return await shardsBackupOf(await openBackup(path), path);
}

/** Like {@link openShardsBackup}, for a backup that is already open. `path` is only used in error messages. */
export async function shardsBackupOf({ info, chunks }: Backup, path: string): Promise<ShardsBackup> {
  if (!isOfShards(info)) {
    throw new BackupError(
      `Cannot use ${path}: it is a backup of cluster ${info.clusterName}, not of a sharded store; see: balsa snapshot`,
    );
  }
  try {
    const { header, chunks: snapshot } = await openSnapshot(chunks());
    const { configuration, offsets } = await indexOfSnapshot(snapshot);
    const begin = encodeSnapshotHeader(header).length;
    return {
      info,
      configuration,
      offsets,
      clusterTimeMs: header.clusterTimeMs,
      chunks: (from = 0) => chunks(begin + from),
    };
  } catch (error) {
    if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
    throw new BackupError(`Cannot use ${path}: its state cannot be read (${error.message}); use another backup`);
  }
}

/**
 * Loads the shards of a backup one at a time, as a group would, and counts their contents. Throws if a shard is
 * corrupt.
 */
export async function contentsOfShards({ offsets, chunks }: ShardsBackup): Promise<BackupContents> {
  const sum = { keys: 0, locks: 0, leases: 0, openKvKeys: 0 };
  for (const offset of offsets.values()) {
    const { store, locks, leases } = (await shardFromSnapshot(chunks(offset))).store.state;
    sum.keys += store.size;
    sum.locks += locks.size;
    sum.leases += leases.size;
  }
  return sum;
}

/**
 * Yields the keys of a backup that start with `prefix`, with their values. The keys come shard by shard, and are sorted
 * within each shard. Only one shard is in memory at a time. The options are those of `entriesOf`.
 */
export async function* entriesOfShards(
  { offsets, chunks, clusterTimeMs = 0 }: ShardsBackup,
  { prefix = "", ttls = false, nowMs = 0 }: Pick<SnapshotOptions, "prefix" | "ttls"> & { readonly nowMs?: number } = {},
): AsyncGenerator<SnapshotEntry> {
  for (const offset of offsets.values()) {
    const shard = await shardFromSnapshot(chunks(offset));
    yield* entriesOfShard(shard, { prefix, ttls, nowMs: Math.max(nowMs, clusterTimeMs) });
  }
}

/** Yields one shard's keys, with TTLs as of `nowMs`. An idle shard's own time may be far behind that of its group. */
export function* entriesOfShard(
  { store: { state } }: HostedShard,
  { prefix = "", ttls = false, nowMs }: Pick<SnapshotOptions, "prefix" | "ttls"> & { readonly nowMs: number },
): Generator<SnapshotEntry> {
  for (const [key, { value, version }] of state.store.view().range(prefix, endOfPrefix(prefix))) {
    const ttlMs = ttls ? exportedTtlMs(state, key, Math.max(nowMs, state.clusterTimeMs)) : 0;
    yield ttlMs === 0 ? { key, value, version } : { key, value, version, ttlMs };
  }
}

/** Options of {@link restoreShardsBackup}. */
export interface RestoreShardsOptions
  extends Pick<SaveBackupOptions, "tls" | "token" | "signal">, Pick<NodeOptions, "insecure" | "platform"> {
  /** The groups of the new store. Their servers must be running with empty data directories. */
  readonly groups: Groups;
  /**
   * The address, `HOST:PORT`, on which this program listens. The groups connect to it to fetch the shards. Either this
   * option or `advertise` is required, unless all groups run on this machine.
   */
  readonly listen?: string | undefined;
  /**
   * The address, `HOST:PORT`, that the groups dial to reach this program. This program must also be able to reach
   * itself at that address. Defaults to `listen`. Port 0 stands for the port on which the program listens.
   */
  readonly advertise?: string | undefined;
  /** Called about once a second with the groups that are waiting, and what they are waiting for. */
  readonly onWaiting?: (waits: readonly GroupWait[]) => void;
}

/**
 * Restores a backup into a new sharded store. The servers of the controller and of the groups must be running with
 * empty data directories. Resolves when the groups have all shards. If the restore is interrupted, call this again with
 * the same backup and groups; `listen` and `advertise` may change.
 */
export async function restoreShardsBackup(
  backup: ShardsBackup,
  controllers: readonly string[],
  options: RestoreShardsOptions,
): Promise<ShardConfiguration> {
  const { tls, token, signal, groups, onWaiting = () => {} } = options;
  const limits: CallOptions = { signal };
  // With TLS certificates, this program authenticates as a node, and nodes need no access token.
  if (backup.configuration.tokens.length > 0 && token === undefined && tls === undefined) {
    throw new BackupError(
      "Cannot restore the store: it uses access tokens, so you need a token that has the admin right",
    );
  }
  await using controller = new ShardController(controllers, clientOptionsOf(options));
  const initial = await initializeStore(backup, controllers, controller, options);
  if (isGivenUp(initial, backupGroup)) return initial;
  const stored = initial.known[backupGroup]?.servers ?? [];
  const listen = listenFor(options, stored[0]);
  const source = new BackupSource(backup, initial);
  {
    using port = await source.serve({ ...options, listen });
    const change = async (make: Promise<ShardChange>): Promise<void> => {
      source.number = changed(await make).number;
    };
    // Skip the steps that an interrupted restore has already completed.
    const hasJoined = Object.hasOwn(initial.known, backupGroup);
    const address = advertisedAddress({ advertise: options.advertise, listen, bound: port.address });
    if (!hasJoined) await change(controller.join({ [backupGroup]: [address] }, limits));
    else if (!stored.includes(address)) await change(controller.relocate(backupGroup, stored, [address], limits));
    const joining = Object.entries(groups).filter(([group]) => !Object.hasOwn(initial.groups, group));
    if (joining.length > 0) {
      await change(controller.join(Object.fromEntries(joining), { ...limits, onWaiting, force: true }));
    }
    if (!hasJoined || Object.hasOwn(initial.groups, backupGroup)) {
      await change(controller.leave([backupGroup], { ...limits, force: true }));
    }
    await controller.settled(0, { timeoutMs: Infinity, signal, onWaiting });
    await released(controller, options);
  }
  // The backup group will never return. Declare it permanently lost, so that no group ever waits for it.
  return changed(await controller.giveUp(backupGroup, limits));
}

/** Returns the configuration that results from a change; throws if the change was refused. */
function changed(change: ShardChange): ShardConfiguration {
  if (change.kind === "changed" || change.kind === "unchanged") return change.configuration;
  if ((change.kind === "silentGroup" || change.kind === "foreignGroup") && change.group === backupGroup) {
    throw new BackupError(
      `Cannot offer the shards to the groups: ${change.problem}; correct the address or certificate`,
    );
  }
  const group = "group" in change && change.group !== backupGroup ? ` group ${change.group}` : " these groups";
  const why = "problem" in change ? change.problem : change.kind === "noGroups" ? "no group is given" : change.kind;
  throw new BackupError(`Cannot restore into${group}: ${why}`);
}

/**
 * Returns the address to listen on; throws if the groups would have no address to dial. `stored` is the address that an
 * earlier, interrupted restore recorded for the backup group.
 */
function listenFor({ listen, advertise, groups }: RestoreShardsOptions, stored: string | undefined): string {
  const areAllLocal = Object.values(groups).flat().every((server) => isLoopback(parseAddress(server).hostname));
  const address = listen ?? advertise ?? stored ?? (areAllLocal ? "127.0.0.1:0" : "");
  const offered = advertise ?? address;
  if (offered !== "" && !isUnspecified(parseAddress(offered).hostname)) return address;
  const at = offered && ` at ${offered}`;
  const needed = "`listen` or `advertise` must be an address, HOST:PORT, at which they can reach this machine";
  throw new NodeOptionsError(`Cannot offer the shards to the groups${at}: ${needed}`);
}

/** Returns the newest configuration of the store being restored. Writes configuration 0 if the store has none yet. */
async function initializeStore(
  { configuration: { shards, tokens, hashTags, store: former }, info }: ShardsBackup,
  controllers: readonly string[],
  controller: ShardController,
  options: RestoreShardsOptions,
): Promise<ShardConfiguration> {
  const { signal, platform = realPlatform } = options;
  const found = await controller.query(undefined, { signal });
  if (found === null) {
    const store = newStoreId(platform, former);
    const first = { ...firstConfiguration(shards.length, store, hashTags), tokens };
    await using clerk = new Clerk(controllers, { ...clientOptionsOf(options), clusterName: controllerClusterName });
    if (await clerk.transaction(writeOf(first), { signal })) return first;
  } else {
    const { known } = found;
    const isOwn = known[backupGroup]?.clusterId === idOf(info);
    const isFirst = Object.keys(known).length === 0 && found.shards.length === shards.length &&
      found.hashTags === hashTags &&
      JSON.stringify(found.tokens) === JSON.stringify(tokens);
    if (isOwn || isFirst) return found;
  }
  throw new BackupError(
    "Cannot restore into this sharded store: it is already initialized. A restore creates a new store: use a controller and " +
      "groups whose servers run on empty directories",
  );
}

/**
 * Waits until no group needs the backup group any more. After fetching a shard, a group asks the previous owner to drop
 * its copy. `obligations` counts the drops that the group has not yet recorded as done.
 */
async function released(
  controller: ShardController,
  { signal, onWaiting, platform = realPlatform }: RestoreShardsOptions,
): Promise<void> {
  for (let polls = 1;; polls++) {
    const reports = await controller.statuses(undefined, { signal });
    const late = reports.filter(({ latest }) => latest === null || latest.obligations > 0);
    if (late.length === 0) return;
    if (polls % 5 === 0) {
      onWaiting?.(late.map(({ group }) => waitFor(group, "it has not yet confirmed that it received its shards")));
    }
    await sleep(platform.clock, pollMs, signal);
  }
}

/** Returns an id that distinguishes this backup from others. */
function idOf({ clusterId, clusterTimeMs, bytes }: BackupInfo): string {
  return `${clusterId}-${clusterTimeMs}-${bytes}`;
}

const thresholds = defineThresholds("shardsRestore", {
  /** Maximum number of shards in memory. */
  maxCopies: { normal: 32, tiny: 1 },
});

/** Poses as a group that is leaving, so that the real groups can fetch their shards from a backup. */
class BackupSource {
  /** The number of the newest configuration. */
  number: number;
  readonly #backup: ShardsBackup;
  readonly #store: string;
  readonly #readers = new CopyReaders(copyThresholds.pieceBytes);
  /** Cached shards by `copyKey`, least recently used first. */
  readonly #copies = new Map<string, Promise<FrozenCopy>>();

  constructor(backup: ShardsBackup, { number, store }: ShardConfiguration) {
    this.number = number;
    this.#backup = backup;
    this.#store = store;
  }

  /** Starts listening for the groups' requests. */
  serve(options: Pick<NodeOptions, "listen" | "tls" | "insecure" | "platform">): Promise<ServedPort> {
    const { listen, tls, insecure, platform = realPlatform } = options;
    const identity = { id: "backup", clusterName: clusterNameOf(backupGroup), clusterId: idOf(this.#backup.info) };
    return servePort<GroupRequest>({ ...identity, listen, tls, insecure, platform }, {
      readRequest: readGroupRequest,
      onRequest: (request, respond, { caller }) =>
        void this.#answer(request, caller).then(respond, (error) => {
          respond(refusalReply({ kind: "unavailable", message: `cannot read the backup: ${error.message}` }));
        }),
    });
  }

  async #answer(request: GroupRequest, caller: Caller): Promise<CborValue | BodyWriter> {
    switch (request.kind) {
      case "groupStatus":
        return this.#status();
      case "drop":
        return stepDoneReply;
      case "fetch":
        // As with a real group, only nodes may fetch the data.
        if (this.#backup.configuration.tokens.length === 0 || caller.isNode) return await this.#fetch(request);
        return refusalReply({ kind: "forbidden", message: "only the nodes of a group may fetch shards" });
      case "shard":
        return refusalReply({ kind: "elsewhere", number: this.number });
      default:
        return refusalReply({
          kind: "unavailable",
          message: "this address only serves the shards of a backup that is being restored",
        });
    }
  }

  async #fetch({ shard, source, offset }: Extract<GroupRequest, { readonly kind: "fetch" }>): Promise<CborValue> {
    const begin = this.#backup.offsets.get(shard);
    if (begin === undefined) return notGivenReply("gone");
    const key = copyKey({ shard, frozenAt: source.frozenAt });
    const copy = this.#copies.get(key) ?? this.#read(shard, source.frozenAt, begin);
    this.#copies.delete(key);
    this.#copies.set(key, copy);
    copy.catch(() => this.#copies.delete(key));
    const [oldest = key] = this.#copies.keys();
    if (this.#copies.size > thresholds.maxCopies) this.#copies.delete(oldest);
    const chunk = this.#readers.read(await copy, offset);
    if (chunk === null) throw new Error(`shard ${shard} has no data at offset ${offset}`);
    if (chunk.isLast) this.#copies.delete(key);
    return chunkReply(chunk);
  }

  async #read(shard: number, frozenAt: number, begin: number): Promise<FrozenCopy> {
    const hosted = await shardFromSnapshot(this.#backup.chunks(begin));
    // Fencing tokens, lease ids and watch positions are sequence numbers. Clients may still hold numbers that were
    // issued after the backup was taken. Such numbers come from the original store, or from an earlier restore of this
    // backup. Advance the shard's sequence number, so that they are not issued again.
    const { configuration, info } = this.#backup;
    hosted.resumeAt(restoredSequence(this.#store, configuration.shards.length, hosted.sequence, info.clusterTimeMs));
    return { shard, frozenAt, to: noGroup, hosted };
  }

  #status(): CborValue {
    const { info, offsets } = this.#backup;
    return groupStatusReply({
      group: backupGroup,
      id: "backup",
      clusterId: idOf(info),
      store: this.#store,
      role: "leader",
      isServing: true,
      problem: "",
      number: this.number,
      obligations: 0,
      logBytes: 0,
      snapshotBytes: info.bytes,
      shards: [...offsets.keys()].map((shard) => (
        { shard, state: "lost", keys: 0, bytes: 0, peer: noGroup, frozenAt: 0 }
      )),
    });
  }
}
