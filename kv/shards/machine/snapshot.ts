/**
 * The encoding of a snapshot of a shard group. Equal states are encoded as identical bytes.
 *
 * A snapshot is a sequence of frames (`raft/common/encoding/snapshot_frames.ts`), each with one of these items:
 *
 * | frame | item |
 * |---|---|
 * | first, exactly one | `["balsa-shards", version, group, configuration, openTerm, quotaBytes]`. The version is 4, and the configuration is null if the group has none yet. `true` is appended if the group uses monotonic key versions |
 * | if the quota counts memory | `[7]`. It is not in the header, so that older clients can still merge backups |
 * | a served shard | `[1, shard]`; its content follows |
 * | a served shard has been reassigned (since cluster version 8) | `[8, shard, frozenAt, to]` |
 * | a reassigned shard | `[2, shard, frozenAt, to]`; its content follows |
 * | a shard that is still being fetched | `[3, shard, source, [change, …]]`; the chunks that have arrived follow |
 * | content, in any number of frames (omitted if the shard has executed no command and does not use monotonic key versions) | `[4, bytes]`: a part of the shard's own snapshot (`raft/rsm/service/server/sessions.ts`) |
 * | a fetched shard whose former owner has yet to drop its copy | `[5, shard, source]` |
 * | last, exactly one | `[6, number of frames before it]` |
 *
 * `frozenAt` is the number of the configuration that took a shard from its owner, and `to` is the next owner. The
 * former owner keeps the shard's frozen data, called a *copy*, until the next owner has fetched it. A `source`
 * identifies such a copy; `shards/commands.ts` defines its encoding. A `change` is a change of owner that is deferred
 * until the shard has been fetched. It is `[source]` if this group gains the shard again, and `[frozenAt, to]` if the
 * shard is reassigned, with `true` appended if it is then served until it is frozen. The frames of each kind are
 * ordered by shard, then by `frozenAt`.
 *
 * @module
 */
import type { KvMachineOptions } from "../../machine/machine.ts";
import { type CopyName, frozenAtLayout, shardLayout, sourceLayout } from "../commands.ts";
import type { GroupId, ShardConfiguration } from "../config.ts";
import { configurationFromCbor, configurationToCbor, ownerLayout } from "../config_codec.ts";
import { copyKey, emptyGroupState, type GroupState } from "./state.ts";
import { GainingShard, type OwnerChange } from "./gaining_shard.ts";
import { HostedShard } from "./hosted_shard.ts";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { arrayFrom, arrayOf, counterFrom, formatValue, ShapeError } from "../../../raft/common/encoding/fields.ts";
import {
  boolean,
  fromValue,
  nullable,
  optional,
  struct,
  toValue,
  unsigned,
} from "../../../raft/common/encoding/layout.ts";
import { endFrame, frameOf, FrameReader } from "../../../raft/common/encoding/snapshot_frames.ts";

export const magic = "balsa-shards";
export const formatVersion = 4;
export const servingFrame = 1;
const lostFrame = 2;
const gainingFrame = 3;
export const contentFrame = 4;
const obligationFrame = 5;
export const lastFrame = 6;
const countsMemoryFrame = 7;
const leavingFrame = 8;

/** A frame's item, and the content that follows it. */
interface Part {
  readonly item: CborValue;
  readonly content: Iterable<Uint8Array>;
}

/** Returns a snapshot of the current state, as a sequence of byte arrays that are encoded lazily. */
export function groupSlices(group: GroupId, state: Readonly<GroupState>): Iterable<Uint8Array> {
  const { configuration } = state;
  const header: CborValue = [
    magic,
    formatVersion,
    group,
    configuration === null ? null : configurationToCbor(configuration),
    state.openTerm,
    state.quotaBytes,
    ...(state.keepsVersions ? [true] : []),
  ];
  const parts = partsOf(state);
  return { [Symbol.iterator]: () => slicesOf(header, parts) };
}

function partsOf({ serving, leaving, frozen, gaining, obligations, countsMemory }: Readonly<GroupState>): Part[] {
  const byShard = ([left]: [number, unknown], [right]: [number, unknown]): number => left - right;
  return [
    ...(countsMemory ? [{ item: [countsMemoryFrame], content: [] }] : []),
    ...[...serving].sort(byShard).map(([shard, hosted]): Part => ({
      item: [servingFrame, shard],
      content: contentOf(hosted),
    })),
    ...[...leaving.values()].sort(byName).map(({ shard, frozenAt, to }): Part => ({
      item: [leavingFrame, shard, frozenAt, to],
      content: [],
    })),
    ...[...frozen.values()].sort(byName).map(({ shard, frozenAt, to, hosted }): Part => ({
      item: [lostFrame, shard, frozenAt, to],
      content: contentOf(hosted),
    })),
    ...[...gaining].sort(byShard).map(([shard, copy]): Part => ({
      item: [gainingFrame, shard, toValue(sourceLayout, copy.source), copy.later.map(changeToCbor)],
      content: copy.chunks,
    })),
    ...[...obligations.values()].sort(byName).map((obligation): Part => ({
      item: [obligationFrame, obligation.shard, toValue(sourceLayout, obligation)],
      content: [],
    })),
  ];
}

function contentOf(hosted: HostedShard): Iterable<Uint8Array> {
  const { state, placement } = hosted.store;
  const isBlank = hosted.sequence === 0 && !state.store.keepsVersions && !placement.isMarked;
  return isBlank ? [] : hosted.slices();
}

function byName(left: CopyName, right: CopyName): number {
  return left.shard - right.shard || left.frozenAt - right.frozenAt;
}

function* slicesOf(header: CborValue, parts: readonly Part[]): IterableIterator<Uint8Array> {
  const writer = new CborWriter(64 * 1024);
  let frames = 0;
  const frame = (item: CborValue): Uint8Array => {
    frames++;
    return frameOf(writer, () => writer.value(item));
  };
  yield frame(header);
  for (const { item, content } of parts) {
    yield frame(item);
    for (const bytes of content) yield frame([contentFrame, bytes]);
  }
  yield frameOf(writer, () => writer.value([lastFrame, frames]));
  yield endFrame;
}

const copyLayout = struct({ frame: unsigned, shard: shardLayout, frozenAt: frozenAtLayout, to: ownerLayout });
const gainLayout = struct({ source: nullable(sourceLayout) });
const reassignmentLayout = struct<Omit<Extract<OwnerChange, { kind: "reassigned" }>, "kind">>({
  frozenAt: frozenAtLayout,
  to: ownerLayout,
  isGradual: optional(boolean),
});

function changeToCbor(change: OwnerChange): CborValue {
  return change.kind === "gained" ? toValue(gainLayout, change) : toValue(reassignmentLayout, change);
}

function changeFromCbor(cbor: CborValue): OwnerChange {
  return arrayFrom(cbor, "a change of a shard's owner").length === 1
    ? { kind: "gained", ...fromValue(gainLayout, cbor) }
    : { kind: "reassigned", ...fromValue(reassignmentLayout, cbor) };
}

export function headerFrom(items: readonly CborValue[]): {
  readonly group: CborValue | undefined;
  readonly configuration: ShardConfiguration | null;
  readonly openTerm: CborValue | undefined;
  readonly quotaBytes: CborValue | undefined;
  readonly keepsVersions: boolean;
} {
  const keepsVersions = items.length === 7 && items[6] === true;
  const fields = arrayOf(keepsVersions ? items.slice(0, 6) : items, 6, "the snapshot's header");
  const [found, version, group, configuration, openTerm, quotaBytes] = fields;
  if (found !== magic || version !== formatVersion) {
    throw new ShapeError(
      `this is not a shard group's snapshot, or it comes from a later version of Balsa: format ${formatValue(version)}`,
    );
  }
  return {
    group,
    openTerm,
    quotaBytes,
    keepsVersions,
    configuration: configuration === null ? null : configurationFromCbor(configuration),
  };
}

/** Reads a snapshot in chunks; throws {@link ShapeError} or a CborError if it is invalid. */
export class GroupSnapshotReader {
  readonly #group: GroupId;
  readonly #options: KvMachineOptions;
  readonly #state: GroupState = emptyGroupState();
  readonly #frames = new FrameReader((item) => this.#frame(item));
  /** Receives the content of the current shard; `#finish` runs when the content is complete. */
  #content: ((bytes: Uint8Array) => void) | null = null;
  #finish: () => void = () => {};
  #count = 0;
  #isDone = false;

  /** Reads a snapshot of `group`. */
  constructor(group: GroupId, options: KvMachineOptions = {}) {
    this.#group = group;
    this.#options = options;
  }

  /** Reads the next bytes. */
  push(chunk: Uint8Array): void {
    this.#frames.push(chunk);
  }

  /** Returns the restored state; throws {@link ShapeError} if the snapshot is incomplete. */
  end(): GroupState {
    if (!this.#isDone || !this.#frames.hasEnded) throw new ShapeError("the snapshot is cut short");
    return this.#state;
  }

  #frame(item: CborValue): void {
    const items = arrayFrom(item, "a snapshot frame");
    if (this.#isDone) throw new ShapeError("the snapshot has bytes after its last frame");
    if (this.#count === 0) this.#header(items);
    else if (items[0] === contentFrame) this.#takeContent(items);
    else {
      this.#finish();
      this.#finish = () => {};
      this.#content = null;
      this.#part(items);
    }
    this.#count++;
  }

  #header(items: readonly CborValue[]): void {
    const { group, configuration, openTerm, quotaBytes, keepsVersions } = headerFrom(items);
    if (group !== this.#group) {
      throw new ShapeError(`this is a snapshot of group ${formatValue(group)}, not ${this.#group}`);
    }
    this.#state.configuration = configuration;
    this.#state.openTerm = counterFrom(openTerm, 0, "openTerm");
    this.#state.quotaBytes = counterFrom(quotaBytes, 0, "quotaBytes");
    this.#state.keepsVersions = keepsVersions;
  }

  #part(items: readonly CborValue[]): void {
    switch (items[0]) {
      case servingFrame: {
        const shard = fromValue(shardLayout, arrayOf(items, 2, "a shard")[1]);
        return this.#hosted((hosted) => this.#state.serving.set(shard, hosted));
      }
      case leavingFrame: {
        const { frame: _, ...leaving } = fromValue(copyLayout, items);
        if (!this.#state.serving.has(leaving.shard)) throw new ShapeError(`leaving shard ${leaving.shard} is missing`);
        this.#state.leaving.set(leaving.shard, leaving);
        return;
      }
      case lostFrame: {
        const { frame: _, ...copy } = fromValue(copyLayout, items);
        return this.#hosted((hosted) => this.#state.frozen.set(copyKey(copy), { ...copy, hosted }));
      }
      case gainingFrame: {
        const [, shard, source, later] = arrayOf(items, 4, "a gained shard");
        const changes = arrayFrom(later, "later changes").map(changeFromCbor);
        const copy = new GainingShard(fromValue(sourceLayout, source), changes, this.#options);
        this.#state.gaining.set(fromValue(shardLayout, shard), copy);
        this.#content = (bytes) => copy.load(bytes.slice());
        return;
      }
      case obligationFrame: {
        const [, shard, source] = arrayOf(items, 3, "a copy to be dropped");
        const obligation = { shard: fromValue(shardLayout, shard), ...fromValue(sourceLayout, source) };
        this.#state.obligations.set(copyKey(obligation), obligation);
        return;
      }
      case countsMemoryFrame:
        arrayOf(items, 1, "the quota's setting");
        this.#state.countsMemory = true;
        return;
      case lastFrame: {
        const [, frames] = arrayOf(items, 2, "the snapshot's last frame");
        if (frames !== this.#count) {
          throw new ShapeError(`the snapshot should have ${formatValue(frames)} frames, but it has ${this.#count}`);
        }
        this.#isDone = true;
        return;
      }
      default:
        throw new ShapeError(`a snapshot frame of kind ${formatValue(items[0])} is unknown`);
    }
  }

  /** Restores a shard from the content that follows, then calls `keep`. */
  #hosted(keep: (hosted: HostedShard) => void): void {
    const hosted = new HostedShard(this.#options);
    const restoring = hosted.restoring();
    let hasContent = false;
    this.#content = (bytes) => {
      hasContent = true;
      restoring.push(bytes);
    };
    this.#finish = () => {
      if (hasContent) restoring.end();
      keep(hosted);
    };
  }

  #takeContent(items: readonly CborValue[]): void {
    const [, bytes] = arrayOf(items, 2, "content");
    if (!(bytes instanceof Uint8Array) || this.#content === null) {
      throw new ShapeError("a content frame is invalid or belongs to no shard");
    }
    this.#content(bytes);
  }
}
