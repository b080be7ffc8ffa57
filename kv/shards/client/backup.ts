/**
 * Backups of a sharded store: all shards in one file, whichever groups have them, and a new store from it, with any groups.
 *
 * **The file** is a backup like that of a cluster (`raft/admin/backup.ts`). Its snapshot is that of a group that serves all shards
 * (`shards/machine/snapshot.ts`), so each shard is complete: keys, versions, leases, locks, and its clients' sessions. Its configuration has the
 * number of shards and the access tokens.
 *
 * **The moment.** Each group shows its shards as they are at one moment of its own, after the command began. Shards move meanwhile.
 * Only a group that serves a shard has all acknowledged writes, and no two serve it at a time: so the first group that is seen to serve a
 * shard gives it to the backup, and the groups are asked again, by the newest configuration, until no shard is missing.
 *
 * **A new store.** The backup itself becomes its first group, {@link backupGroup}: it serves no clients, and gives its shards to the
 * groups that join, as any group does that leaves. So nothing is new to those groups, a shard is complete before it is served, and calls
 * for the others wait. The configurations tell how far it is. If it is interrupted, the groups wait until the same backup is there again,
 * at the same address.
 *
 * @module
 */
import { Clerk } from "../../client/clerk.ts";
import type { CallOptions, ClerkOptions, SnapshotOptions } from "../../client/options.ts";
import type { RangeEntry } from "../../operations/answers.ts";
import type { BackupContents } from "../../machine/machine.ts";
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
import { copyKey, CopyReaders, copyThresholds, type LostShard } from "../machine/state.ts";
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
import { BackupError, type BackupInfo } from "../../../raft/mod.ts";
import { encodeSnapshotHeader, openSnapshot } from "../../../raft/node/state_machine.ts";
import {
  type NodeOptions,
  NodeOptionsError,
  realPlatform,
  type ServedPort,
  servePort,
} from "../../../raft/embed/open.ts";
import { sleep } from "../../../raft/ports/clock.ts";
import { isLoopback, isUnspecified, parseAddress } from "../../../raft/ports/network.ts";
import { defineThresholds } from "../../../raft/ports/thresholds.ts";
import { networkWith } from "../../../raft/ports/tls_network.ts";
import { refusalToCbor } from "../../../raft/service/replies.ts";
import { FetchError, fetchView } from "../../../raft/service/views.ts";
import type { Caller } from "../../../raft/wire/rpc_server.ts";

/** How long to wait for shards that move, while none arrives, in milliseconds; and between two looks. */
const patienceMs = 30_000;
const pollMs = 200;

/** Returns whether a backup is one of a sharded store. */
export function isOfShards({ clusterName }: Pick<BackupInfo, "clusterName">): boolean {
  return clusterName === clusterNameOf(backupGroup);
}

/**
 * Saves all shards of a running sharded store to a file, and replaces an existing one: those of each group as they are at one moment.
 * `controllers` are the servers of the controller, `HOST:PORT`.
 */
export async function saveShardsBackup(
  path: string,
  controllers: readonly string[],
  options: SaveBackupOptions = {},
): Promise<BackupInfo> {
  await using controller = new ShardController(controllers, clientOptionsOf(options));
  return await saveState(path, () => stateOfShards(controller, options), options);
}

/** The options of saving; only the simulator gives a platform. */
type SaveOptions = SaveBackupOptions & Pick<NodeOptions, "platform">;

function clientOptionsOf({ tls, token, platform = realPlatform }: SaveOptions): ClerkOptions {
  const { network, clock, random } = platform;
  return { tls, token, network, clock, random };
}

/** Returns the state that {@link saveShardsBackup} saves; the groups are asked while its chunks are read. */
export async function stateOfShards(controller: ShardController, options: SaveOptions): Promise<SavedState> {
  const configuration = await controller.query(undefined, { signal: options.signal });
  if (configuration === null || Object.keys(configuration.groups).length === 0) {
    throw new BackupError("no group is there to have the shards; see: balsa shards status");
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
  let hasBegun = false;
  let newsMs = clock.monotonicMs();
  while (merged.shards.size < first.shards.length) {
    const configuration = await controller.query(undefined, { signal: options.signal }) ?? first;
    if (configuration.store !== first.store) throw new BackupError("the store was replaced meanwhile; save it again");
    const reports = await controller.statuses(configuration);
    // A group that cannot be asked may be the only one that has a shard.
    const silent = waitsOf(reports, configuration).find((wait) => wait.silent !== null);
    if (silent !== undefined) throw new BackupError(`${waitText(silent)}; see: balsa shards status`);
    const sizeBefore = merged.shards.size;
    for (const { group, latest } of reports) {
      const isUseful = latest?.shards.some(({ shard, state }) => state === "serving" && !merged.shards.has(shard));
      if (!isUseful) continue;
      const { header, chunks } = await openSnapshot(await viewOf(group, configuration, options));
      if (!hasBegun) {
        const applied = { index: first.number, term: 0 };
        const { clusterTimeMs } = header;
        yield encodeSnapshotHeader({ clusterTimeMs, applied, replicaDigest: null, machineDigest: null });
        yield merged.begin(backupGroup, first);
        hasBegun = true;
      }
      yield* merged.add(chunks);
    }
    if (merged.shards.size > sizeBefore) newsMs = clock.monotonicMs();
    else if (clock.monotonicMs() - newsMs < patienceMs) await sleep(clock, pollMs, options.signal);
    else {
      const count = first.shards.length - merged.shards.size;
      throw new BackupError(
        `${count} shards are on their way between groups, and none arrives; see: balsa shards status`,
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

/** A backup of a sharded store, with a correct checksum and all shards. */
export interface ShardsBackup {
  /** Its origin, time and size. */
  readonly info: BackupInfo;
  /** A configuration of that time. */
  readonly configuration: ShardConfiguration;
  /** The offset of each shard's content. */
  readonly offsets: ReadonlyMap<number, number>;
  /** See `Backup`. */
  readonly chunks: Backup["chunks"];
}

/** Opens a backup of a sharded store, and reads all of it to check for damage. Throws a `BackupError`. */
export async function openShardsBackup(path: string): Promise<ShardsBackup> {
  return await shardsBackupOf(await openBackup(path), path);
}

/** As {@link openShardsBackup}, for a backup that is open; `path` names it in errors. */
export async function shardsBackupOf({ info, chunks }: Backup, path: string): Promise<ShardsBackup> {
  if (!isOfShards(info)) {
    throw new BackupError(
      `Cannot use ${path}: it is of cluster ${info.clusterName}, not of a sharded store; see: balsa snapshot`,
    );
  }
  try {
    const { header, chunks: snapshot } = await openSnapshot(chunks());
    const { configuration, offsets } = await indexOfSnapshot(snapshot);
    const begin = encodeSnapshotHeader(header).length;
    return { info, configuration, offsets, chunks: (from = 0) => chunks(begin + from) };
  } catch (error) {
    if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
    throw new BackupError(`Cannot use ${path}: its state cannot be read (${error.message}); use another backup`);
  }
}

/** Restores all shards of a backup as a group would, one after the other, and returns what they hold. Throws if one is damaged. */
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
 * Yields the keys of a backup that begin with `prefix`, with their values: shard by shard, and in order within each. Only one shard is
 * in memory at a time.
 */
export async function* entriesOfShards(
  { offsets, chunks }: ShardsBackup,
  { prefix = "" }: Pick<SnapshotOptions, "prefix"> = {},
): AsyncGenerator<RangeEntry> {
  for (const offset of offsets.values()) {
    const { store } = (await shardFromSnapshot(chunks(offset))).store.state;
    for (const [key, { value, version }] of store.view().range(prefix, endOfPrefix(prefix))) {
      yield { key, value, version };
    }
  }
}

/** Options of {@link restoreShardsBackup}. */
export interface RestoreShardsOptions
  extends Pick<SaveBackupOptions, "tls" | "token" | "signal">, Pick<NodeOptions, "insecure" | "platform"> {
  /** The new store's groups, whose servers run on empty directories. */
  readonly groups: Groups;
  /** An address of this machine, `HOST:PORT`, at which the groups can fetch the shards. Needed unless all of them are here. */
  readonly listen?: string | undefined;
  /** Called about once a second with the groups that wait, and for whom. */
  readonly onWaiting?: (waits: readonly GroupWait[]) => void;
}

/**
 * Begins a sharded store with the shards of a backup. The servers of its controller and of its groups must run, on empty directories.
 * Resolves when the groups have everything. If it is interrupted, call it again with the same arguments.
 */
export async function restoreShardsBackup(
  backup: ShardsBackup,
  controllers: readonly string[],
  options: RestoreShardsOptions,
): Promise<ShardConfiguration> {
  const { tls, token, signal, groups, onWaiting = () => {} } = options;
  const limits: CallOptions = { signal };
  // With certificates, this program listens as a node, and nodes need no token.
  if (backup.configuration.tokens.length > 0 && token === undefined && tls === undefined) {
    throw new BackupError("Cannot restore a store that has access tokens without one of them that has the right admin");
  }
  await using controller = new ShardController(controllers, clientOptionsOf(options));
  const begun = await begin(backup, controllers, controller, options);
  if (isGivenUp(begun, backupGroup)) return begun;
  const [listen = listenFor(options)] = begun.known[backupGroup]?.servers ?? [];
  const source = new BackupSource(backup, begun);
  {
    using port = await source.serve({ ...options, listen });
    const change = async (make: Promise<ShardChange>): Promise<void> => {
      source.number = changed(await make).number;
    };
    // What an interrupted call has done already is left out.
    const wasThere = Object.hasOwn(begun.known, backupGroup);
    if (!wasThere) await change(controller.join({ [backupGroup]: [port.address] }, limits));
    const joining = Object.entries(groups).filter(([group]) => !Object.hasOwn(begun.groups, group));
    if (joining.length > 0) await change(controller.join(Object.fromEntries(joining), { ...limits, onWaiting }));
    if (!wasThere || Object.hasOwn(begun.groups, backupGroup)) await change(controller.leave([backupGroup], limits));
    await controller.settled(0, { timeoutMs: Infinity, signal, onWaiting });
    await released(controller, options);
  }
  // It never comes back, so no group may wait for it.
  return changed(await controller.giveUp(backupGroup, limits));
}

/** Returns the configuration that a change has made. */
function changed(change: ShardChange): ShardConfiguration {
  if (change.kind === "changed" || change.kind === "unchanged") return change.configuration;
  const group = "group" in change && change.group !== backupGroup ? ` group ${change.group}` : " these groups";
  const why = "problem" in change ? change.problem : change.kind === "noGroups" ? "none is given" : change.kind;
  throw new BackupError(`Cannot restore into${group}: ${why}`);
}

/** Returns where to listen, if that is an address that the groups can dial. */
function listenFor({ listen, groups }: RestoreShardsOptions): string {
  const isOnlyHere = Object.values(groups).flat().every((server) => isLoopback(parseAddress(server).hostname));
  const address = listen ?? (isOnlyHere ? "127.0.0.1:0" : "");
  if (address !== "" && !isUnspecified(parseAddress(address).hostname)) return address;
  const at = address && ` at ${address}`;
  const needed = "`listen` must be an address, HOST:PORT, by which they reach this machine";
  throw new NodeOptionsError(`Cannot offer the shards to the groups${at}: ${needed}`);
}

/** Returns the newest configuration of the store that is restored; writes the first one if there is none. */
async function begin(
  { configuration: { shards, tokens, store: former }, info }: ShardsBackup,
  controllers: readonly string[],
  controller: ShardController,
  options: RestoreShardsOptions,
): Promise<ShardConfiguration> {
  const { signal, platform = realPlatform } = options;
  const found = await controller.query(undefined, { signal });
  if (found === null) {
    const store = newStoreId(platform, former);
    const first = { ...firstConfiguration(shards.length, store), tokens };
    await using clerk = new Clerk(controllers, { ...clientOptionsOf(options), clusterName: controllerClusterName });
    if (await clerk.transaction(writeOf(first), { signal })) return first;
  } else {
    const { known } = found;
    const isOwn = known[backupGroup]?.clusterId === idOf(info);
    const isFirst = Object.keys(known).length === 0 && found.shards.length === shards.length &&
      JSON.stringify(found.tokens) === JSON.stringify(tokens);
    if (isOwn || isFirst) return found;
  }
  throw new BackupError(
    "Cannot restore into this sharded store: it has begun already. A backup starts a new one: give a controller and groups whose " +
      "servers run on empty directories",
  );
}

/** Waits until all groups know that the backup need not keep their shards. */
async function released(
  controller: ShardController,
  { signal, onWaiting, platform = realPlatform }: RestoreShardsOptions,
): Promise<void> {
  for (let looks = 1;; looks++) {
    const reports = await controller.statuses(undefined, { signal });
    const late = reports.filter(({ latest }) => latest === null || latest.obligations > 0);
    if (late.length === 0) return;
    if (looks % 5 === 0) onWaiting?.(late.map(({ group }) => waitFor(group, "it has yet to confirm its shards")));
    await sleep(platform.clock, pollMs, signal);
  }
}

/** What tells a backup from others. */
function idOf({ clusterId, clusterTimeMs, bytes }: BackupInfo): string {
  return `${clusterId}-${clusterTimeMs}-${bytes}`;
}

const thresholds = defineThresholds("shardsRestore", {
  /** Shards in memory at a time. */
  maxCopies: { normal: 32, tiny: 1 },
});

/** A backup as a group that leaves. */
class BackupSource {
  /** The number of the newest configuration. */
  number: number;
  readonly #backup: ShardsBackup;
  readonly #store: string;
  readonly #readers = new CopyReaders(copyThresholds.pieceBytes);
  /** By `copyKey`, the least recently used first. */
  readonly #copies = new Map<string, Promise<LostShard>>();

  constructor(backup: ShardsBackup, { number, store }: ShardConfiguration) {
    this.number = number;
    this.#backup = backup;
    this.#store = store;
  }

  /** Answers the groups. */
  serve(options: Pick<NodeOptions, "listen" | "tls" | "insecure" | "platform">): Promise<ServedPort> {
    const { listen, tls, insecure, platform = realPlatform } = options;
    const identity = { id: "backup", clusterName: clusterNameOf(backupGroup), clusterId: idOf(this.#backup.info) };
    return servePort<GroupRequest>({ ...identity, listen, tls, insecure, platform }, {
      readRequest: readGroupRequest,
      onRequest: (request, respond, { caller }) =>
        void this.#answer(request, caller).then(respond, (error) => {
          respond(refusalToCbor({ kind: "unavailable", message: `cannot read the backup: ${error.message}` }));
        }),
    });
  }

  async #answer(request: GroupRequest, caller: Caller): Promise<CborValue> {
    switch (request.kind) {
      case "groupStatus":
        return this.#status();
      case "drop":
        return stepDoneReply;
      case "fetch":
        // As for a group: its data is for nodes.
        if (this.#backup.configuration.tokens.length === 0 || caller.isNode) return await this.#fetch(request);
        return refusalToCbor({ kind: "forbidden", message: "only the nodes of groups get the shards" });
      case "shard":
        return refusalToCbor({ kind: "elsewhere", number: this.number });
      default:
        return refusalToCbor({ kind: "unavailable", message: "this is a backup that is being restored" });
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
    const piece = this.#readers.read(await copy, offset);
    if (piece === null) throw new Error(`shard ${shard} has no byte ${offset}`);
    if (piece.isLast) this.#copies.delete(key);
    return chunkReply(piece);
  }

  async #read(shard: number, frozenAt: number, begin: number): Promise<LostShard> {
    const hosted = await shardFromSnapshot(this.#backup.chunks(begin));
    // Clients may still use numbers that were issued after the backup, also by an earlier restore of it.
    const { configuration, info } = this.#backup;
    hosted.resumeAt(restoredSequence(this.#store, configuration.shards.length, hosted.sequence, info.clusterTimeMs));
    return { shard, frozenAt, to: noGroup, hosted };
  }

  #status(): CborValue {
    const { info, offsets } = this.#backup;
    return groupStatusReply({
      ...{
        group: backupGroup,
        id: "backup",
        clusterId: idOf(info),
        store: this.#store,
        role: "leader",
        isServing: true,
      },
      ...{ problem: "", number: this.number, obligations: 0, logBytes: 0, snapshotBytes: info.bytes },
      shards: [...offsets.keys()].map((shard) => (
        { shard, state: "lost", keys: 0, bytes: 0, peer: noGroup, frozenAt: 0 }
      )),
    });
  }
}
