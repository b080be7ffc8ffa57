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
 * | content, in any number of frames (omitted if the shard has executed no command, is neither compact nor marked, and does not use monotonic key versions) | `[4, bytes]`: a part of the shard's own snapshot (`raft/rsm/service/server/sessions.ts`) |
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
import { startUnder } from "../../legacy/stores.ts";
import type { KvMachineOptions } from "../../machine/machine.ts";
import { type CopyName, type CopySource, frozenAtLayout, shardLayout, sourceLayout } from "../commands.ts";
import type { GroupId } from "../config.ts";
import { configurationLayout, ownerLayout } from "../config_codec.ts";
import { copyKey, emptyGroupState, type GroupState, type LeavingShard } from "./state.ts";
import { GainingShard, type OwnerChange } from "./gaining_shard.ts";
import { HostedShard } from "./hosted_shard.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { formatValue, ShapeError } from "../../../raft/common/encoding/fields.ts";
import {
  anyValue,
  boolean,
  bytes,
  checked,
  converted,
  fromBytes,
  fromValue,
  inline,
  integer,
  type Layout,
  list,
  nullable,
  optional,
  struct,
  toValue,
  type Union,
  union,
  unsigned,
} from "../../../raft/common/encoding/layout.ts";
import {
  encodeFrame,
  endFrame,
  FrameSplitter,
  transientFrameOf,
} from "../../../raft/common/encoding/snapshot_frames.ts";

const format = { magic: "balsa-shards", version: 4 };

/** What the first frame holds. */
export type GroupHeader =
  & { readonly group: GroupId }
  & Pick<GroupState, "configuration" | "openTerm" | "quotaBytes" | "keepsVersions">;

/** The format of the first frame. */
export const headerLayout: Layout<GroupHeader> = converted(
  struct({
    format: checked(
      inline({ magic: anyValue, version: anyValue }),
      ({ magic, version }) =>
        (magic !== format.magic || version !== format.version) &&
        `this is not a shard group's snapshot, or it comes from a later version of Balsa: format ${
          formatValue(version)
        }`,
    ),
    group: unsigned,
    configuration: nullable(configurationLayout),
    openTerm: integer("openTerm"),
    quotaBytes: integer("quotaBytes"),
    keepsVersions: optional(checked(boolean, (flag) => !flag && "keepsVersions must be true or omitted"), false),
  }),
  (header) => ({ ...header, format }),
  ({ format: _, ...header }) => header,
);

const gainLayout = struct({ source: nullable(sourceLayout) });
const reassignmentLayout = struct<Omit<Extract<OwnerChange, { kind: "reassigned" }>, "kind">>({
  frozenAt: frozenAtLayout,
  to: ownerLayout,
  isGradual: optional(boolean),
});
/** Its two forms have no code, and differ in length. */
const changeLayout: Layout<OwnerChange> = converted(
  anyValue,
  (change) => change.kind === "gained" ? toValue(gainLayout, change) : toValue(reassignmentLayout, change),
  (cbor): OwnerChange =>
    Array.isArray(cbor) && cbor.length === 1
      ? { kind: "gained", ...fromValue(gainLayout, cbor) }
      : { kind: "reassigned", ...fromValue(reassignmentLayout, cbor) },
);

/** What a frame after the first holds. */
export type GroupFrame =
  | { readonly kind: "serving"; readonly shard: number }
  | { readonly kind: "lost" } & LeavingShard
  | { readonly kind: "leaving" } & LeavingShard
  | {
    readonly kind: "gaining";
    readonly shard: number;
    readonly source: CopySource;
    readonly later: readonly OwnerChange[];
  }
  | { readonly kind: "content"; readonly bytes: Uint8Array }
  | { readonly kind: "obligation"; readonly shard: number; readonly source: CopySource }
  | { readonly kind: "last"; readonly frames: number }
  | { readonly kind: "countsMemory" };

const frameName = "a snapshot frame of kind";
const served = { serving: [1, { shard: shardLayout }], content: [4, { bytes }] } as const;
const copyFields = { shard: shardLayout, frozenAt: frozenAtLayout, to: ownerLayout };

/** The format of the frames after the first. */
export const frameLayout: Layout<GroupFrame> = union<GroupFrame>(frameName, "kind", {
  ...served,
  lost: [2, copyFields],
  gaining: [3, { shard: shardLayout, source: sourceLayout, later: list(changeLayout) }],
  obligation: [5, { shard: shardLayout, source: sourceLayout }],
  last: [6, { frames: unsigned }],
  countsMemory: [7, {}],
  leaving: [8, copyFields],
});

/** The frames that a backup keeps. It skips all others, which a later release may change. */
export const servedFrames: Union<Extract<GroupFrame, { kind: keyof typeof served }>> = union(frameName, "kind", served);

/** A frame, and the content that follows it. */
type Part = readonly [frame: GroupFrame, content?: Iterable<Uint8Array>];

/** Returns a snapshot of the current state, whose frames are encoded lazily. Each is valid until the next one. */
export function groupSlices(group: GroupId, state: Readonly<GroupState>): Iterable<Uint8Array> {
  const { configuration, openTerm, quotaBytes, keepsVersions } = state;
  const parts = partsOf(state);
  return { [Symbol.iterator]: () => slicesOf({ group, configuration, openTerm, quotaBytes, keepsVersions }, parts) };
}

/** Copies what later commands change, because the frames are encoded later. */
function partsOf({ serving, leaving, frozen, gaining, obligations, countsMemory }: Readonly<GroupState>): Part[] {
  const byShard = ([left]: [number, unknown], [right]: [number, unknown]): number => left - right;
  return [
    ...countsMemory ? [[{ kind: "countsMemory" }] as const] : [],
    ...[...serving].sort(byShard).map(([shard, hosted]): Part => [{ kind: "serving", shard }, contentOf(hosted)]),
    ...[...leaving.values()].sort(byName).map((copy): Part => [{ ...copy, kind: "leaving" }]),
    ...[...frozen.values()].sort(byName).map((
      { hosted, ...copy },
    ): Part => [{ ...copy, kind: "lost" }, contentOf(hosted)]),
    ...[...gaining].sort(byShard).map((
      [shard, { source, later, chunks }],
    ): Part => [{ kind: "gaining", shard, source, later: [...later] }, chunks]),
    ...[...obligations.values()].sort(byName).map((
      { shard, ...source },
    ): Part => [{ kind: "obligation", shard, source }]),
  ];
}

function contentOf(hosted: HostedShard): Iterable<Uint8Array> {
  const { state, placement } = hosted.store;
  const { keepsVersions, accounting: { format } } = state.store;
  const isBlank = hosted.sequence === 0 && !keepsVersions && !format.isCompact && !placement.isMarked;
  return isBlank ? [] : hosted.slices();
}

function byName(left: CopyName, right: CopyName): number {
  return left.shard - right.shard || left.frozenAt - right.frozenAt;
}

function* slicesOf(header: GroupHeader, parts: readonly Part[]): IterableIterator<Uint8Array> {
  const writer = new CborWriter(64 * 1024);
  let frames = 1;
  const encode = (frame: GroupFrame): Uint8Array => {
    frames++;
    return transientFrameOf(writer, () => frameLayout.write(writer, frame));
  };
  yield encodeFrame(writer, headerLayout, header);
  for (const [frame, content = []] of parts) {
    yield encode(frame);
    for (const bytes of content) yield encode({ kind: "content", bytes });
  }
  yield encode({ kind: "last", frames });
  yield endFrame;
}

/** Reads a snapshot in chunks; throws {@link ShapeError} or a CborError if it is invalid. */
export class GroupSnapshotReader {
  readonly #group: GroupId;
  readonly #options: KvMachineOptions;
  readonly #state: GroupState = emptyGroupState();
  readonly #frames = new FrameSplitter((frame) => this.#frame(frame));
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

  #frame(frame: Uint8Array): void {
    if (this.#isDone) throw new ShapeError("the snapshot has bytes after its last frame");
    if (this.#count === 0) this.#header(fromBytes(headerLayout, frame));
    else this.#part(fromBytes(frameLayout, frame));
    this.#count++;
  }

  #header({ group, ...settings }: GroupHeader): void {
    if (group !== this.#group) throw new ShapeError(`this is a snapshot of group ${group}, not ${this.#group}`);
    Object.assign(this.#state, settings, { countsMemory: false });
  }

  #part(frame: GroupFrame): void {
    if (frame.kind === "content") {
      if (this.#content === null) throw new ShapeError("a content frame is invalid or belongs to no shard");
      return this.#content(frame.bytes);
    }
    this.#finish();
    this.#finish = () => {};
    this.#content = null;
    switch (frame.kind) {
      case "serving":
        return this.#hosted((hosted) => this.#state.serving.set(frame.shard, hosted));
      case "leaving": {
        const { kind: _, ...leaving } = frame;
        if (!this.#state.serving.has(leaving.shard)) throw new ShapeError(`leaving shard ${leaving.shard} is missing`);
        this.#state.leaving.set(leaving.shard, leaving);
        return;
      }
      case "lost": {
        const { kind: _, ...copy } = frame;
        return this.#hosted((hosted) => this.#state.frozen.set(copyKey(copy), { ...copy, hosted }));
      }
      case "gaining": {
        const copy = new GainingShard(frame.source, frame.later, this.#options);
        this.#state.gaining.set(frame.shard, copy);
        this.#content = (bytes) => copy.load(bytes.slice());
        return;
      }
      case "obligation": {
        const obligation = { shard: frame.shard, ...frame.source };
        this.#state.obligations.set(copyKey(obligation), obligation);
        return;
      }
      case "countsMemory":
        this.#state.countsMemory = true;
        return;
      case "last":
        if (frame.frames !== this.#count) {
          throw new ShapeError(`the snapshot should have ${frame.frames} frames, but it has ${this.#count}`);
        }
        this.#isDone = true;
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
      else startUnder({ isCompact: false, keepsVersions: false }, hosted.store.state.store, this.#options.cluster);
      keep(hosted);
    };
  }
}
