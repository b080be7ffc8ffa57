/**
 * Assembles a shard from the chunks of its former owner's copy.
 *
 * @module
 */
import type { KvMachineOptions } from "../../machine/machine.ts";
import type { CopyChunk, CopySource } from "../commands.ts";
import type { GroupId } from "../config.ts";
import { HostedShard } from "./hosted_shard.ts";
import type { Restoring } from "../../../raft/rsm/service/served_machine.ts";

/** How a configuration has changed the ownership of a shard for this group. */
export type OwnerChange =
  /** This group now owns the shard. `source` is null if the shard never had an owner. */
  | { readonly kind: "gained"; readonly source: CopySource | null }
  /** Since configuration `frozenAt`, the shard belongs to another group or to no group. With `isGradual`, it is
   * served until that group asks for it. */
  | { readonly kind: "reassigned"; readonly frozenAt: number; readonly to: GroupId; readonly isGradual?: boolean };

/** The result of adding a chunk of a copy. */
export type ChunkOutcome =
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
   * group's `clusterVersion` is rejected as damaged; see `kv/legacy/copies.ts`.
   */
  take({ offset, bytes, isLast }: CopyChunk, clusterVersion: number = Infinity): ChunkOutcome {
    // Two successive leaders may install the same chunk. If the chunk were added twice, the snapshot's checks would
    // detect the duplicate after the last chunk, but the whole shard would then have to be fetched again.
    if (offset !== this.#bytes) return { kind: "misplaced" };
    try {
      this.load(bytes);
      if (this.#hosted.restoredSince > clusterVersion) return this.#startOver();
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
