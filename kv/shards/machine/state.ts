/**
 * The replicated state of a group: the shards that it serves, those that it has lost and keeps until the new owner has them,
 * and those that it gains.
 *
 * Each shard is a complete key/value store, with keys, versions, locks and the sessions of its clients. It numbers its own
 * commands, and the numbers move with it. So the tokens of its locks keep growing in another group, and a call that is
 * repeated after a move finds its session and its result there.
 *
 * @module
 */
import type { Outcome } from "../../state/store.ts";
import type { KvAnswer } from "../../operations/answers.ts";
import type { Operation } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { KvMachine, type KvMachineOptions } from "../../machine/machine.ts";
import type { CopyChunk, CopyName, CopySource } from "../commands.ts";
import { copyAfter, type GroupId, isGivenUp, noGroup, type ShardConfiguration, type ShardCopy } from "../config.ts";
import type { ApplyContext } from "../../../raft/node/state_machine.ts";
import { defineThresholds } from "../../../raft/ports/thresholds.ts";
import type { Restoring } from "../../../raft/service/served_machine.ts";
import type { SessionCommand, SessionResult } from "../../../raft/service/protocol.ts";
import { Sessions } from "../../../raft/service/server/sessions.ts";

/**
 * Command numbers per millisecond of cluster time that a shard skips to after it has lost data: more than it can have
 * executed, so that no lost number is used again.
 */
const numbersPerMs = 16;

/** A shard with its data. */
export class HostedShard extends Sessions<Operation, Outcome, KvQuery, KvAnswer> {
  /** Its store. */
  readonly store: KvMachine;

  /** Makes an empty shard. */
  constructor(options: KvMachineOptions) {
    const store = new KvMachine(options);
    super(store);
    this.store = store;
  }

  /** Bytes of its keys and values. */
  get bytes(): number {
    return this.store.state.store.bytes;
  }

  /** Executes a command that may add at most `roomBytes`. */
  applyWithin(
    roomBytes: number,
    command: SessionCommand<Operation>,
    context: ApplyContext,
  ): SessionResult<Outcome> {
    const { store } = this.store.state;
    const { quotaBytes } = store;
    store.quotaBytes = Math.min(quotaBytes, store.bytes + roomBytes);
    const result = this.apply(command, context);
    // The quota belongs to the group, so it must not move with the shard.
    store.quotaBytes = quotaBytes;
    return result;
  }

  /** Call it if newer data of this shard was lost: skips lost command numbers, and makes watches start again. */
  skipNumbers(clusterTimeMs: number): void {
    this.resumeAt(numbersPerMs * Math.max(this.clusterTimeMs, clusterTimeMs));
  }

  /** Sets the first sequence number of a new shard. No change is missing, so a watch from index 1 still gets all of them. */
  startAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.begin(this.sequence);
  }

  /** Skips the numbers that lost commands may have had. Watches from an earlier position are compacted. */
  resumeAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.restart(this.sequence);
  }
}

/** A copy of a shard that this group has lost. */
export interface LostShard {
  /** The shard. */
  readonly shard: number;
  /** The number of the configuration that took it away. */
  readonly frozenAt: number;
  /** The next owner; 0 for none. */
  readonly to: GroupId;
  /** The data. */
  readonly hosted: HostedShard;
}

/** How a configuration has changed the ownership of a shard for this group. */
export type OwnerChange =
  /** This group owns it now; `source` is null if it never had an owner. */
  | { readonly kind: "gained"; readonly source: CopySource | null }
  /** Another group, or none, owns it since configuration `frozenAt`. */
  | { readonly kind: "lost"; readonly frozenAt: number; readonly to: GroupId };

/** The result of adding a piece of a copy. */
type PieceOutcome =
  /** Added; more pieces must follow. */
  | { readonly kind: "more" }
  /** The copy is complete. */
  | { readonly kind: "complete"; readonly hosted: HostedShard }
  /** Not added: the next piece must have another offset. */
  | { readonly kind: "misplaced" }
  /** The pieces are not a valid shard; all of them were dropped. */
  | { readonly kind: "damaged" };

/** A shard that this group owns and still fetches. */
export class GainingShard {
  /** The copy that it is fetched from. */
  readonly source: CopySource;
  /** Changes of ownership by later configurations; applied when the shard is complete. */
  readonly later: OwnerChange[];
  readonly #options: KvMachineOptions;
  #hosted: HostedShard;
  #restoring: Restoring;
  #pieces: Uint8Array[] = [];
  #bytes = 0;

  /** Starts without any piece. */
  constructor(source: CopySource, later: readonly OwnerChange[], options: KvMachineOptions) {
    this.source = source;
    this.later = [...later];
    this.#options = options;
    this.#hosted = new HostedShard(options);
    this.#restoring = this.#hosted.restoring();
  }

  /** Bytes that have arrived; the offset of the next piece. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The pieces that have arrived, for a snapshot. */
  get pieces(): readonly Uint8Array[] {
    return [...this.#pieces];
  }

  /** Adds the next piece. Keeps its bytes without copying them. */
  take({ offset, bytes, isLast }: CopyChunk): PieceOutcome {
    // Two leaders may install the same piece, one after the other. If it were added twice, the checks of the snapshot would find
    // it at the end, but then the whole shard would have to be fetched again.
    if (offset !== this.#bytes) return { kind: "misplaced" };
    try {
      this.load(bytes);
      if (!isLast) return { kind: "more" };
      this.#restoring.end();
      return { kind: "complete", hosted: this.#hosted };
    } catch {
      // Deterministic: all replicas have the same bytes.
      this.#hosted = new HostedShard(this.#options);
      this.#restoring = this.#hosted.restoring();
      this.#pieces = [];
      this.#bytes = 0;
      return { kind: "damaged" };
    }
  }

  /** Adds an element of {@link pieces}, from a snapshot. Throws if it is invalid. */
  load(bytes: Uint8Array): void {
    this.#restoring.push(bytes);
    this.#pieces.push(bytes);
    this.#bytes += bytes.length;
  }
}

/** A copy that its former owner has yet to drop. */
export interface Obligation extends CopySource {
  /** The shard. */
  readonly shard: number;
}

/** The replicated state of a group. */
export interface GroupState {
  /** The group's configuration; null before the first. */
  configuration: ShardConfiguration | null;
  /**
   * The last term whose leader has checked that this is the newest one. Commands and reads of other terms are refused. 0 for
   * none.
   */
  openTerm: number;
  /** Bytes of keys and values that fit into that leader's memory. Writes that would exceed it, over all shards, fail. */
  quotaBytes: number;
  /**
   * Whether the shards that the group serves keep versions; see `Store.keepVersions`. The group's log decides that, not the copy that
   * a shard comes from: members of older releases would not see it there.
   */
  keepsVersions: boolean;
  /** Shards that the group serves. */
  readonly serving: Map<number, HostedShard>;
  /** Shards that the group owns and still fetches. */
  readonly gaining: Map<number, GainingShard>;
  /** Copies of shards that the group has lost, by {@link copyKey}. */
  readonly lost: Map<string, LostShard>;
  /** Copies that their former owners have yet to drop, by {@link copyKey}. */
  readonly obligations: Map<string, Obligation>;
}

/** Returns the state before the first configuration. */
export function emptyGroupState(): GroupState {
  const maps = { serving: new Map(), gaining: new Map(), lost: new Map(), obligations: new Map() };
  return { configuration: null, openTerm: 0, quotaBytes: 0, keepsVersions: false, ...maps };
}

/** Returns a key for a copy. */
export function copyKey({ shard, frozenAt }: CopyName): string {
  return `${shard}/${frozenAt}`;
}

/** How copies are read. */
export const copyThresholds: Readonly<Record<"pieceBytes" | "maxReaders", number>> = defineThresholds("shardCopies", {
  /** Default size of a piece in bytes, far below the limit of a command. */
  pieceBytes: { normal: 512 * 1024, tiny: 64 },
  /** Copies that may be read at a time; the least recently used reader is dropped. */
  maxReaders: { normal: 32, tiny: 1 },
});

/** Returns whether the copy that consists of these pieces keeps versions; false if it is damaged. */
export function keepsVersionsIn(pieces: readonly Uint8Array[]): boolean {
  const hosted = new HostedShard({});
  const restoring = hosted.restoring();
  try {
    for (const bytes of pieces) restoring.push(bytes);
    restoring.end();
  } catch {
    return false;
  }
  return hosted.store.state.store.keepsVersions;
}

/**
 * Reads the copies of lost shards, piece by piece. A copy never changes, so a reader can start again at any time and gets
 * the same bytes; a reader that continues causes no repeated work.
 */
export class CopyReaders {
  readonly #pieceBytes: number;
  readonly #readers = new Map<LostShard, CopyReader>();

  /** `pieceBytes` is the size of all pieces except the last one of a copy. */
  constructor(pieceBytes: number) {
    this.#pieceBytes = pieceBytes;
  }

  /** Returns the piece at `offset`; null if the copy is shorter. */
  read(copy: LostShard, offset: number): CopyChunk | null {
    let reader = this.#readers.get(copy);
    if (reader === undefined || !reader.reaches(offset)) reader = new CopyReader(copy, this.#pieceBytes);
    this.#readers.delete(copy);
    this.#readers.set(copy, reader);
    const [oldest] = this.#readers.keys();
    if (oldest !== undefined && this.#readers.size > copyThresholds.maxReaders) this.#readers.delete(oldest);
    const piece = reader.read(offset);
    // After the last piece there is usually no further request.
    if (piece === null || piece.isLast) this.#readers.delete(copy);
    return piece;
  }
}

class CopyReader {
  readonly #copy: LostShard;
  readonly #pieceBytes: number;
  readonly #slices: Iterator<Uint8Array>;
  /** Bytes that were made, but not returned yet. */
  #rest: Uint8Array = new Uint8Array(0);
  #offset = 0;
  /** The latest piece, in case its reply is lost. */
  #latest: CopyChunk | null = null;

  constructor(copy: LostShard, pieceBytes: number) {
    this.#copy = copy;
    this.#pieceBytes = pieceBytes;
    this.#slices = copy.hosted.slices()[Symbol.iterator]();
  }

  /** Returns whether the piece at `offset` can be read without starting again. */
  reaches(offset: number): boolean {
    return offset >= this.#offset || offset === this.#latest?.offset;
  }

  read(offset: number): CopyChunk | null {
    if (this.#latest?.offset === offset) return this.#latest;
    while (this.#offset < offset) {
      const passed = this.#take(Math.min(this.#pieceBytes, offset - this.#offset));
      if (passed.length === 0) return null;
    }
    const { shard, frozenAt } = this.#copy;
    const bytes = this.#take(this.#pieceBytes);
    this.#fill(1);
    this.#latest = { shard, frozenAt, offset, bytes, isLast: this.#rest.length === 0 };
    return this.#latest;
  }

  #take(most: number): Uint8Array {
    this.#fill(most);
    const taken = this.#rest.slice(0, most);
    this.#rest = this.#rest.subarray(taken.length);
    this.#offset += taken.length;
    return taken;
  }

  /** Makes bytes until there are `wanted`, or the copy ends. */
  #fill(wanted: number): void {
    const parts = [this.#rest];
    let length = this.#rest.length;
    while (length < wanted) {
      const next = this.#slices.next();
      if (next.done === true) break;
      parts.push(next.value);
      length += next.value.length;
    }
    if (parts.length === 1) return;
    this.#rest = new Uint8Array(length);
    let at = 0;
    for (const part of parts) {
      this.#rest.set(part, at);
      at += part.length;
    }
  }
}

// Finds the former owners of a shard in the configurations, all of which the controller keeps.

/** Returns the configuration with a number. */
export type ConfigurationAt = (number: number) => Promise<ShardConfiguration>;

/** How a group gained a shard. */
export interface Gain {
  /** The number of the configuration that gave it the shard. */
  readonly gainedAt: number;
  /** The copy that it fetches; null for a shard that never had an owner. */
  readonly source: ShardCopy | null;
}

/** Returns how a group gained the shard that it then lost, or will lose, as `copy`. */
export async function gainOf(shard: number, { group, frozenAt }: ShardCopy, at: ConfigurationAt): Promise<Gain> {
  // The group owned the shard in configuration frozenAt - 1. Go back to the first configuration of that period.
  let gainedAt = frozenAt - 1;
  let before = await at(gainedAt - 1);
  while ((before.shards[shard] ?? noGroup) === group) before = await at(--gainedAt - 1);
  return { gainedAt, source: copyAfter(before, shard) };
}

/**
 * Returns the replacement for a lost copy: the copy that the lost group was to fetch itself; if that is lost too, the one
 * before it, and so on. Null if there is none. `newest` tells which groups were given up.
 */
export async function replacementFor(
  shard: number,
  lost: ShardCopy,
  newest: ShardConfiguration,
  at: ConfigurationAt,
): Promise<CopySource | null> {
  let copy: ShardCopy | null = lost;
  while (copy !== null && isGivenUp(newest, copy.group)) copy = (await gainOf(shard, copy, at)).source;
  return copy === null ? null : { ...copy, since: newest.number };
}
