/**
 * The state in a backup: the snapshot of an imaginary group that serves all shards. It is merged from the snapshots of
 * the real groups. Its shards are read one at a time, because together they may exceed the memory of one host.
 *
 * @module
 */
import type { GroupId, ShardConfiguration } from "../config.ts";
import { HostedShard } from "../machine/hosted_shard.ts";
import { frameLayout, type GroupFrame, headerLayout, servedFrames } from "../machine/snapshot.ts";
import type { LenientRestore } from "../../machine/lenient_restore.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { fromBytes, knownFromBytes } from "../../../raft/common/encoding/layout.ts";
import { encodeFrame, endFrame, FrameSplitter } from "../../../raft/common/encoding/snapshot_frames.ts";

/** Merges the served shards of several groups into one group snapshot, in which each shard appears once. */
export class MergedSnapshot {
  /** The shards added so far. */
  readonly shards: Set<number> = new Set<number>();
  readonly #writer = new CborWriter(64 * 1024);
  #frames = 0;

  /** Returns the header frame. */
  begin(group: GroupId, configuration: ShardConfiguration): Uint8Array {
    this.#frames++;
    return encodeFrame(this.#writer, headerLayout, {
      group,
      configuration,
      openTerm: 0,
      quotaBytes: 0,
      keepsVersions: false,
    });
  }

  /** Reads a group's snapshot, and yields the frames of each served shard that has not been added yet. */
  async *add(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const ready: Uint8Array[] = [];
    let isWanted = false;
    let isFirst = true;
    const frames = new FrameSplitter((bytes) => {
      if (isFirst) fromBytes(headerLayout, bytes);
      isFirst = false;
      const frame = knownFromBytes(servedFrames, bytes);
      if (frame?.kind === "serving") {
        isWanted = !this.shards.has(frame.shard);
        this.shards.add(frame.shard);
      } else if (frame === null) isWanted = false;
      if (isWanted && frame !== null) ready.push(this.#frame(frame));
    });
    for await (const chunk of chunks) {
      frames.push(chunk);
      yield* ready.splice(0);
    }
    if (!frames.hasEnded) throw new ShapeError("the snapshot is cut short");
  }

  /** Returns the closing frames. */
  end(): Uint8Array[] {
    return [this.#frame({ kind: "last", frames: this.#frames }), endFrame];
  }

  #frame(frame: GroupFrame): Uint8Array {
    this.#frames++;
    return encodeFrame(this.#writer, frameLayout, frame);
  }
}

/** Where the shards are in a merged snapshot. */
export interface SnapshotIndex {
  /** A configuration from the time of the snapshot. */
  readonly configuration: ShardConfiguration;
  /** The offset of each shard's content. */
  readonly offsets: ReadonlyMap<number, number>;
}

/**
 * Finds the shards in a merged snapshot. Throws {@link ShapeError} or a CborError if it is invalid, or lacks a shard.
 */
export async function indexOfSnapshot(chunks: AsyncIterable<Uint8Array>): Promise<SnapshotIndex> {
  let configuration: ShardConfiguration | null = null;
  let count = 0;
  let expected = -1;
  const offsets = new Map<number, number>();
  const frames = new FrameSplitter((bytes) => {
    const frame = count === 0 ? null : fromBytes(frameLayout, bytes);
    if (frame === null) configuration = fromBytes(headerLayout, bytes).configuration;
    else if (frame.kind === "serving") offsets.set(frame.shard, frames.end);
    else if (frame.kind === "last") expected = frame.frames;
    else if (frame.kind !== "content") throw new ShapeError(`a frame of kind ${frame.kind} is not expected here`);
    if (expected < 0) count++;
  });
  for await (const chunk of chunks) frames.push(chunk);
  // The callback assigns `configuration`, but the compiler's control flow analysis does not see that.
  const found = configuration as ShardConfiguration | null;
  if (found === null || !frames.hasEnded || count !== expected) throw new ShapeError("the snapshot is cut short");
  const missing = found.shards.findIndex((_, shard) => !offsets.has(shard));
  if (missing >= 0) throw new ShapeError(`the snapshot lacks shard ${missing}`);
  return { configuration: found, offsets };
}

/** Restores one shard of a merged snapshot. `chunks` must start at the shard's offset in the {@link SnapshotIndex}. */
export async function shardFromSnapshot(
  chunks: AsyncIterable<Uint8Array>,
  lenient?: LenientRestore,
): Promise<HostedShard> {
  const hosted = new HostedShard({ lenient: () => lenient });
  const restoring = hosted.restoring();
  let hasContent = false;
  let isPastContent = false;
  const frames = new FrameSplitter((bytes) => {
    const frame = fromBytes(frameLayout, bytes);
    if (frame.kind !== "content") isPastContent = true;
    else if (!isPastContent) {
      hasContent = true;
      restoring.push(frame.bytes);
    }
  });
  for await (const chunk of chunks) {
    frames.push(chunk);
    if (isPastContent) break;
  }
  if (hasContent) restoring.end();
  return hosted;
}
