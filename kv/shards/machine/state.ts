/**
 * The replicated state of a group: the shards that it serves, the shards that it is *gaining* (fetching from their
 * former owners), and the shards that were reassigned to other groups. This group keeps the frozen data of a
 * reassigned shard, called a *copy*, until the new owner has fetched it.
 *
 * Each shard is a complete key/value store, with keys, versions, locks and client sessions. It has its own command
 * sequence numbers, which move with it. So the shard's fencing tokens keep increasing after a move. If a client retries
 * a call after a move, the new owner has the client's session and the result of the call.
 *
 * @module
 */
import { type Allowance, leaseMemory } from "../../state/memory.ts";
import { type Outcome, sinceOfOutcome } from "../../state/store.ts";
import type { KvAnswer } from "../../operations/answers.ts";
import type { Operation } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { KvMachine, type KvMachineOptions } from "../../machine/machine.ts";
import type { CopyChunk, CopyName, CopySource } from "../commands.ts";
import { copyAfter, type GroupId, isGivenUp, noGroup, type ShardConfiguration, type ShardCopy } from "../config.ts";
import type { ApplyContext } from "../../../raft/node/state_machine.ts";
import { defineThresholds } from "../../../raft/hooks/thresholds.ts";
import type { Restoring } from "../../../raft/service/served_machine.ts";
import type { SessionCommand, SessionResult } from "../../../raft/service/protocol.ts";
import { Sessions } from "../../../raft/service/server/sessions.ts";
import { type SessionLimits, sessionLimitsFor } from "../../../raft/service/session_table.ts";
import type { SequenceScale } from "../../../raft/service/sequence.ts";

/**
 * A shard takes no steps ahead of the clock: if it is lost entirely, the clock alone must lead to a number above all
 * that it has issued. Its rate is lower than a cluster's, because the index of a page is the sum over all shards.
 */
const shardScale: SequenceScale = { numbersPerMs: 16, maxSteps: 0 };

/** What a group's quota counts. */
type Accounting = Pick<GroupState, "countsMemory">;

/**
 * Returns how much memory the sessions of a served shard may use, in bytes: what the other shards leave of the group's
 * limit, and at least an equal share.
 */
export function sessionAllowanceOf(
  hosted: HostedShard,
  state: GroupState,
  clusterVersion: number,
): SessionLimits | null {
  const limits = sessionLimitsFor(state.quotaBytes, clusterVersion);
  return limits &&
    { softBytes: shareOf(limits.softBytes, hosted, state), hardBytes: shareOf(limits.hardBytes, hosted, state) };
}

function shareOf(limit: number, { sessionBytes }: HostedShard, { serving }: GroupState): number {
  const share = limit / serving.size;
  if (sessionBytes <= share) return share;
  let othersBytes = -sessionBytes;
  for (const hosted of serving.values()) othersBytes += hosted.sessionBytes;
  return Math.max(share, limit - othersBytes);
}

/** Returns whether the served shards' leases, or their live locks and waiters, are charged at most `maxBytes`. */
export function coordinationFits({ serving }: GroupState, kind: Allowance, maxBytes: number): boolean {
  let bytes = 0;
  for (const { store: { state: { locks, leases } } } of serving.values()) {
    bytes += kind === "locks" ? locks.memoryBytes : leases.size * leaseMemory;
  }
  if (bytes <= maxBytes || kind !== "locks") return bytes <= maxBytes;
  // Replicas differ in the expired locks that they still have, so remove those, but only until the answer is certain.
  for (const { store: { state: { locks, clusterTimeMs } } } of serving.values()) {
    const othersBytes = bytes - locks.memoryBytes;
    while (bytes > maxBytes && locks.sweep(clusterTimeMs, 2) > 0) bytes = othersBytes + locks.memoryBytes;
  }
  return bytes <= maxBytes;
}

/** A shard with its data. */
export class HostedShard extends Sessions<Operation, Outcome, KvQuery, KvAnswer> {
  /** The shard's key/value store. */
  readonly store: KvMachine;
  /** How much memory the shard's sessions may use, in bytes. The group sets it before each command. */
  sessionAllowance: SessionLimits | null = null;

  /** The first cluster version whose members can decode the results in the restored sessions. */
  #resultsSince = 0;

  /** Creates an empty shard. */
  constructor(options: KvMachineOptions) {
    const store = new KvMachine(options);
    super(store);
    this.store = store;
  }

  /** The first cluster version whose members can read what has been restored so far. */
  get restoredSince(): number {
    return Math.max(this.#resultsSince, this.store.restoredSince);
  }

  protected override restoredResult(result: Outcome): void {
    this.#resultsSince = Math.max(this.#resultsSince, sinceOfOutcome(result));
  }

  protected override get sessionLimits(): SessionLimits | null {
    return this.sessionAllowance;
  }

  protected override get sequenceScale(): SequenceScale {
    return shardScale;
  }

  /** See `Sessions.timeStepped`. */
  override timeStepped(fromMs: number, toMs: number): void {
    super.timeStepped(fromMs, toMs);
    this.store.timeAdvanced(this.clusterTimeMs);
  }

  /** Returns the shard's size as the group's quota counts it, in bytes. */
  bytesIn({ countsMemory }: Accounting): number {
    const { store } = this.store.state;
    return countsMemory ? store.memoryBytes : store.encodedBytes;
  }

  /** Executes a command that may add at most `freeBytes`. */
  applyWithin(
    group: Accounting,
    freeBytes: number,
    command: SessionCommand<Operation>,
    context: ApplyContext,
  ): SessionResult<Outcome> {
    const { store } = this.store.state;
    const { quotaBytes, countsMemory } = store;
    store.countsMemory = group.countsMemory;
    store.quotaBytes = Math.min(quotaBytes, store.bytes + freeBytes);
    const result = this.apply(command, context);
    // Restore the shard's own settings. The quota belongs to the group, so it must not move with the shard.
    store.quotaBytes = quotaBytes;
    store.countsMemory = countsMemory;
    return result;
  }

  /** Stands in for `recovered` in logs before cluster version 10. It can resume twice at the same number. */
  recoveredByLogTime(clusterTimeMs: number): void {
    this.resumeAt(shardScale.numbersPerMs * Math.max(this.clusterTimeMs, clusterTimeMs));
  }

  /**
   * Sets the first sequence number of a new shard. Unlike {@link resumeAt}, this does not mark the earlier numbers as
   * compacted, so a watch from index 1 still gets every change.
   */
  startAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.begin(this.sequence);
  }

  /**
   * Skips the sequence numbers that lost commands may have used. A watch from an earlier position gets the reply
   * "compacted".
   */
  resumeAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.restart(this.sequence);
  }
}

/** A shard that was reassigned from this group, which still serves it. It becomes a {@link FrozenCopy} on demand. */
export type LeavingShard = Omit<FrozenCopy, "hosted">;

/** The copy of a shard that was reassigned from this group to another. */
export interface FrozenCopy {
  /** The shard. */
  readonly shard: number;
  /** The number of the configuration that took the shard away. */
  readonly frozenAt: number;
  /** The next owner, or 0 if the shard has no next owner yet. */
  readonly to: GroupId;
  /** The data. */
  readonly hosted: HostedShard;
}

/** How a configuration has changed the ownership of a shard for this group. */
export type OwnerChange =
  /** This group now owns the shard. `source` is null if the shard never had an owner. */
  | { readonly kind: "gained"; readonly source: CopySource | null }
  /** Since configuration `frozenAt`, the shard belongs to another group or to no group. With `isGradual`, it is
   * served until that group asks for it. */
  | { readonly kind: "reassigned"; readonly frozenAt: number; readonly to: GroupId; readonly isGradual?: boolean };

/** The result of adding a chunk of a copy. */
type ChunkOutcome =
  /** The chunk was added, and more chunks must follow. */
  | { readonly kind: "more" }
  /** The copy is complete. */
  | { readonly kind: "complete"; readonly hosted: HostedShard }
  /** The chunk was not added, because it does not start where the previous chunk ended. */
  | { readonly kind: "misplaced" }
  /** The chunks are not a valid shard; all of them were dropped. */
  | { readonly kind: "damaged" };

/** A shard that this group owns and is still fetching. */
export class GainingShard {
  /** The copy that the shard is fetched from. */
  source: CopySource;
  /** Changes of ownership by later configurations; applied when the shard is complete. */
  readonly later: OwnerChange[];
  /** The cluster version that the copy needs, if a chunk was refused for lack of it; otherwise 0. Not replicated. */
  neededVersion = 0;
  readonly #options: KvMachineOptions;
  #hosted: HostedShard;
  #restoring: Restoring;
  #chunks: Uint8Array[] = [];
  #bytes = 0;

  /** Starts with no data. */
  constructor(source: CopySource, later: readonly OwnerChange[], options: KvMachineOptions) {
    this.source = source;
    this.later = [...later];
    this.#options = options;
    this.#hosted = new HostedShard(options);
    this.#restoring = this.#hosted.restoring();
  }

  /** The number of bytes that have arrived, which is also the offset of the next chunk. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The memory used by the keys that have arrived, in bytes. */
  get memoryBytes(): number {
    return this.#hosted.store.restoredBytes;
  }

  /** The chunks that have arrived, for a snapshot. */
  get chunks(): readonly Uint8Array[] {
    return [...this.#chunks];
  }

  /**
   * Adds the next chunk. Keeps its bytes without copying them. A copy that needs a later version than the
   * group's `clusterVersion`, for example for keys with a TTL, is rejected as damaged. Members that run an older
   * release would reject the same chunk, and all replicas must agree.
   */
  take({ offset, bytes, isLast }: CopyChunk, clusterVersion: number): ChunkOutcome {
    // Two successive leaders may install the same chunk. If the chunk were added twice, the snapshot's checks would
    // detect the duplicate after the last chunk, but the whole shard would then have to be fetched again.
    if (offset !== this.#bytes) return { kind: "misplaced" };
    try {
      this.load(bytes);
      const { restoredSince } = this.#hosted;
      this.neededVersion = restoredSince > clusterVersion ? restoredSince : 0;
      if (this.neededVersion > 0) return this.#startOver();
      if (!isLast) return { kind: "more" };
      this.#restoring.end();
      return { kind: "complete", hosted: this.#hosted };
    } catch {
      // This failure is deterministic, because all replicas have the same bytes.
      return this.#startOver();
    }
  }

  /** Makes the deferred reassignments freeze the shard at once, instead of on demand. */
  freezeOnArrival(): void {
    for (const [at, change] of this.later.entries()) {
      if (change.kind === "reassigned") {
        this.later[at] = { kind: "reassigned", frozenAt: change.frozenAt, to: change.to };
      }
    }
  }

  /** Treats all awaited copies as replacements, chosen in configuration `since`: they may be outdated or gone. */
  expectReplacements(since: number): void {
    this.source = { ...this.source, since };
    for (const [at, change] of this.later.entries()) {
      if (change.kind !== "gained" || change.source === null) continue;
      this.later[at] = { kind: "gained", source: { ...change.source, since } };
    }
  }

  #startOver(): ChunkOutcome {
    this.#hosted = new HostedShard(this.#options);
    this.#restoring = this.#hosted.restoring();
    this.#chunks = [];
    this.#bytes = 0;
    return { kind: "damaged" };
  }

  /** Adds an element of {@link chunks}, from a snapshot. Throws if it is invalid. */
  load(bytes: Uint8Array): void {
    this.#restoring.push(bytes);
    this.#chunks.push(bytes);
    this.#bytes += bytes.length;
  }
}

/** A copy that this group has fetched. The group must keep asking the former owner to drop the copy. */
export interface Obligation extends CopySource {
  /** The shard. */
  readonly shard: number;
}

/** The replicated state of a group. */
export interface GroupState {
  /** The group's configuration, or null if the group has not applied any yet. */
  configuration: ShardConfiguration | null;
  /**
   * The last term whose leader has checked that this configuration is the newest, or 0 if there is no such term.
   * Commands and reads in other terms are refused.
   */
  openTerm: number;
  /**
   * The group's quota: how many bytes of keys and values fit into the memory of the server that was leader in
   * `openTerm`. A write fails if it would raise the total size of the group's shards above the quota.
   */
  quotaBytes: number;
  /** Whether the quota counts memory usage instead of encoded size; see `kv/state/memory.ts`. */
  countsMemory: boolean;
  /**
   * Whether the served shards use monotonic key versions; see `Store.keepVersions`. Only a command in the group's log
   * enables this. An arriving copy has its own setting, but the group ignores it. Members running older releases cannot
   * read that setting, so using it would make the replicas diverge.
   */
  keepsVersions: boolean;
  /** Shards that the group serves. */
  readonly serving: Map<number, HostedShard>;
  /**
   * The shards in `serving` that were reassigned. If a later configuration has returned such a shard to this group, it
   * is in `gaining` too.
   */
  readonly leaving: Map<number, LeavingShard>;
  /** Shards that the group owns and is still fetching. */
  readonly gaining: Map<number, GainingShard>;
  /** Copies of the shards that were reassigned from this group, by {@link copyKey}. */
  readonly frozen: Map<string, FrozenCopy>;
  /** Copies that this group has fetched and that their former owners have yet to drop, by {@link copyKey}. */
  readonly obligations: Map<string, Obligation>;
}

/** Returns the state before the first configuration. */
export function emptyGroupState(): GroupState {
  const maps = {
    serving: new Map(),
    leaving: new Map(),
    gaining: new Map(),
    frozen: new Map(),
    obligations: new Map(),
  };
  return { configuration: null, openTerm: 0, quotaBytes: 0, countsMemory: false, keepsVersions: false, ...maps };
}

/** Returns the map key that identifies a copy. */
export function copyKey({ shard, frozenAt }: CopyName): string {
  return `${shard}/${frozenAt}`;
}

/** Limits for reading copies. */
export const copyThresholds: Readonly<Record<"pieceBytes" | "maxReaders", number>> = defineThresholds("shardCopies", {
  /** Default size of a chunk in bytes. It is far below the maximum size of a command. */
  pieceBytes: { normal: 512 * 1024, tiny: 64 },
  /** Maximum number of open readers. Above this limit, the least recently used reader is evicted. */
  maxReaders: { normal: 32, tiny: 1 },
});

/**
 * Returns whether the copy that consists of these chunks uses monotonic key versions. Returns false if the copy is
 * damaged.
 */
export function keepsVersionsIn(chunks: readonly Uint8Array[]): boolean {
  const hosted = new HostedShard({});
  const restoring = hosted.restoring();
  try {
    for (const bytes of chunks) restoring.push(bytes);
    restoring.end();
  } catch {
    return false;
  }
  return hosted.store.state.store.keepsVersions;
}

/**
 * Reads the copies of reassigned shards, chunk by chunk. A copy never changes, so a reader can restart at any time and
 * gets the same bytes. Sequential reads reuse the reader, so no work is repeated.
 */
export class CopyReaders {
  readonly #chunkBytes: number;
  readonly #readers = new Map<FrozenCopy, CopyReader>();

  /** `chunkBytes` is the size of every chunk of a copy except the last. */
  constructor(chunkBytes: number) {
    this.#chunkBytes = chunkBytes;
  }

  /** Returns the chunk at `offset`; null if the copy is shorter. */
  read(copy: FrozenCopy, offset: number): CopyChunk | null {
    let reader = this.#readers.get(copy);
    if (reader === undefined || !reader.reaches(offset)) reader = new CopyReader(copy, this.#chunkBytes);
    this.#readers.delete(copy);
    this.#readers.set(copy, reader);
    const [oldest] = this.#readers.keys();
    if (oldest !== undefined && this.#readers.size > copyThresholds.maxReaders) this.#readers.delete(oldest);
    const chunk = reader.read(offset);
    // After the last chunk there is usually no further request.
    if (chunk === null || chunk.isLast) this.#readers.delete(copy);
    return chunk;
  }
}

class CopyReader {
  readonly #copy: FrozenCopy;
  readonly #chunkBytes: number;
  readonly #slices: Iterator<Uint8Array>;
  /** Bytes that have been encoded but not returned yet. */
  #buffered: Uint8Array = new Uint8Array(0);
  #offset = 0;
  /** The most recently returned chunk. It is kept in case the reply is lost and the chunk is requested again. */
  #latest: CopyChunk | null = null;

  constructor(copy: FrozenCopy, chunkBytes: number) {
    this.#copy = copy;
    this.#chunkBytes = chunkBytes;
    this.#slices = copy.hosted.slices()[Symbol.iterator]();
  }

  /** Returns whether the chunk at `offset` can be read without starting again. */
  reaches(offset: number): boolean {
    return offset >= this.#offset || offset === this.#latest?.offset;
  }

  read(offset: number): CopyChunk | null {
    if (this.#latest?.offset === offset) return this.#latest;
    while (this.#offset < offset) {
      const passed = this.#take(Math.min(this.#chunkBytes, offset - this.#offset));
      if (passed.length === 0) return null;
    }
    const { shard, frozenAt } = this.#copy;
    const bytes = this.#take(this.#chunkBytes);
    this.#fill(1);
    this.#latest = { shard, frozenAt, offset, bytes, isLast: this.#buffered.length === 0 };
    return this.#latest;
  }

  #take(maxBytes: number): Uint8Array {
    this.#fill(maxBytes);
    const taken = this.#buffered.slice(0, maxBytes);
    this.#buffered = this.#buffered.subarray(taken.length);
    this.#offset += taken.length;
    return taken;
  }

  /** Encodes until `wanted` bytes are buffered or the copy ends. */
  #fill(wanted: number): void {
    const parts = [this.#buffered];
    let length = this.#buffered.length;
    while (length < wanted) {
      const next = this.#slices.next();
      if (next.done === true) break;
      parts.push(next.value);
      length += next.value.length;
    }
    if (parts.length === 1) return;
    this.#buffered = new Uint8Array(length);
    let at = 0;
    for (const part of parts) {
      this.#buffered.set(part, at);
      at += part.length;
    }
  }
}

// The functions below trace the former owners of a shard through the configurations. The controller keeps every
// configuration.

/** Returns the configuration with the given number. */
export type ConfigurationAt = (number: number) => Promise<ShardConfiguration>;

/** How a group gained a shard. */
export interface Gain {
  /** The number of the configuration that gave the shard to the group. */
  readonly gainedAt: number;
  /** The copy that the group fetches, or null if the shard never had an owner. */
  readonly source: ShardCopy | null;
}

/**
 * Returns when and from where `group` gained the shard. A group may own a shard several times; this function looks at
 * the period of ownership that ends with configuration `frozenAt`.
 */
export async function gainOf(shard: number, { group, frozenAt }: ShardCopy, at: ConfigurationAt): Promise<Gain> {
  // The group owned the shard in configuration frozenAt - 1. Go back to the first configuration of that period.
  let gainedAt = frozenAt - 1;
  let before = await at(gainedAt - 1);
  while ((before.shards[shard] ?? noGroup) === group) before = await at(--gainedAt - 1);
  return { gainedAt, source: copyAfter(before, shard) };
}

/**
 * Returns the copy to fetch instead of `missing`, whose holder was given up (declared permanently dead). The
 * replacement is the older copy that the dead group itself was supposed to fetch. If the holder of that copy was given
 * up too, the search continues with earlier owners. Returns null if there is no replacement. The configuration `newest`
 * determines which groups were given up.
 */
export async function replacementFor(
  shard: number,
  missing: ShardCopy,
  newest: ShardConfiguration,
  at: ConfigurationAt,
): Promise<CopySource | null> {
  let copy: ShardCopy | null = missing;
  while (copy !== null && isGivenUp(newest, copy.group)) copy = (await gainOf(shard, copy, at)).source;
  return copy === null ? null : { ...copy, since: newest.number };
}
