/**
 * The commands of a shard group, and their encoding in its log: CBOR arrays that start with a numeric code.
 *
 * | command | bytes |
 * |---|---|
 * | shard | `[16, shard, entry]`: an entry (`raft/service/protocol.ts`) of the key/value store for one shard |
 * | configure | `[17, configuration]`: see `config.ts` |
 * | install | `[18, shard, frozenAt, offset, bytes, isLast]` |
 * | drop | `[19, shard, frozenAt, since]` |
 * | confirmed | `[20, shard, frozenAt, group]` |
 * | replace | `[21, shard, frozenAt, source]`, source being `[group, frozenAt, since]` or null |
 * | open | `[22, term, quotaBytes]` |
 * | versions | `[23, above]`; since cluster version 6 |
 * | close | `[24]`; since cluster version 6 |
 * | configure, scoped | `[25, configuration]`: new shards start at a time-based sequence number; since cluster version 7 |
 * | countMemory | `[26]`; since cluster version 7 |
 *
 * A *copy* is the frozen data of a shard that was reassigned. The former owner keeps the copy until the new owner has
 * fetched it. An operator can *give up* a group, which declares it permanently dead. The copies that such a group holds
 * are *lost*. The new owner then fetches a *replacement*: an older copy that an earlier owner may still have.
 *
 * An invalid command stops the node.
 *
 * @module
 */
import type { Operation } from "../operations/mod.ts";
import { kvProtocol } from "../protocol.ts";
import { countMemorySince, hashTagsSince, keepVersionsSince, scopedShardsSince } from "../version.ts";
import {
  configurationFromCbor,
  configurationToCbor,
  groupFrom,
  type GroupId,
  maxShardCount,
  type ShardConfiguration,
  type ShardCopy,
} from "./config.ts";
import { type CborValue, decodeCbor } from "../../raft/encoding/cbor.ts";
import { CborReader } from "../../raft/encoding/cbor_reader.ts";
import { CborWriter } from "../../raft/encoding/cbor_writer.ts";
import {
  arrayFrom,
  arrayOf,
  booleanFrom,
  counterFrom,
  formatValue,
  integerFrom,
  ShapeError,
} from "../../raft/encoding/fields.ts";
import type { CommandCodec } from "../../raft/node/state_machine.ts";
import { commandPool, ServiceProtocol, type SessionCommand } from "../../raft/service/protocol.ts";

/** Identifies a copy of a shard. */
export interface CopyName {
  /** The shard. */
  readonly shard: number;
  /** The number of the configuration that took the shard away from the group that holds the copy. */
  readonly frozenAt: number;
}

/** The copy from which a group fetches a shard that it has gained. */
export interface CopySource extends ShardCopy {
  /**
   * The number of the configuration that the former owner must have applied before it sends or drops the copy. It
   * equals `frozenAt` for a regular copy, and is greater than `frozenAt` for a replacement.
   */
  readonly since: number;
}

/**
 * Returns whether the copy is fetched as the replacement for a lost copy. A replacement may lack the newest writes, and
 * its holder may already have dropped it.
 */
export function isReplacement({ since, frozenAt }: CopySource): boolean {
  return since > frozenAt;
}

/** A chunk of a copy. */
export interface CopyChunk extends CopyName {
  /** The position of the chunk in the copy, in bytes. */
  readonly offset: number;
  /** The bytes: a part of the shard's snapshot. */
  readonly bytes: Uint8Array;
  /** Whether it is the last chunk. */
  readonly isLast: boolean;
}

/** A command for the key/value store in one shard. */
interface ShardCommand {
  readonly kind: "shard";
  readonly shard: number;
  /** The command. */
  readonly command: SessionCommand<Operation>;
}

/** A command of a group. */
export type GroupCommand =
  | ShardCommand
  /**
   * Applies the next configuration. With `isScoped`, new shards start at a time-based sequence number; see invariant 4
   * of `store_identity.ts`.
   */
  | { readonly kind: "configure"; readonly configuration: ShardConfiguration; readonly isScoped?: boolean }
  /** Adds a chunk to a shard that the group is fetching from the former owner. */
  | { readonly kind: "install"; readonly chunk: CopyChunk }
  /**
   * The new owner has the shard, so this group drops its copy. `since` comes from the new owner's {@link CopySource}.
   */
  | { readonly kind: "drop"; readonly since: number } & CopyName
  /** The former owner has dropped its copy, so this group can stop sending drop requests. */
  | { readonly kind: "confirmed"; readonly group: GroupId } & CopyName
  /**
   * This group cannot fetch the named copy, because the copy is lost. It fetches the replacement `source` instead, or
   * starts the shard empty if `source` is null.
   */
  | { readonly kind: "replace"; readonly source: CopySource | null } & CopyName
  /** Allows the group to serve. The leader of this term has checked that the group has the newest configuration. */
  | { readonly kind: "open"; readonly term: number; readonly quotaBytes: number }
  /** From now on, all shards of the group keep key versions monotonic; see `Store.keepVersions`. */
  | { readonly kind: "versions"; readonly above: number }
  /** From now on, the group's quota counts memory usage instead of encoded size; see `kv/state/memory.ts`. */
  | { readonly kind: "countMemory" }
  /**
   * The group stops serving until the next "open". There are two causes: the controller belongs to another store, or
   * the controller and the group have different configurations under the same configuration number.
   */
  | { readonly kind: "close" };

/** The encoding of requests and commands for the store in a shard. */
export const shardProtocol = new ServiceProtocol(kvProtocol);

/** The code of a command for a shard, and of a client's request for a shard. */
export const shardCode = 16;
const configureCode = 17;
const installCode = 18;
const dropCode = 19;
const confirmedCode = 20;
const replaceCode = 21;
const openCode = 22;
const versionsCode = 23;
const closeCode = 24;
const scopedConfigureCode = 25;
const countMemoryCode = 26;

/** The first bytes of `[16, shard, …]`. */
const shardHead = [0x83, shardCode] as const;

/** A writer that is shared by all encoding functions. This is safe because those functions are synchronous. */
const sharedWriter = new CborWriter(4096);

/** Returns whether a request or command for a shard starts at `offset`. */
export function isForShardAt(bytes: Uint8Array, offset: number): boolean {
  return bytes[offset] === shardHead[0] && bytes[offset + 1] === shardHead[1];
}

/**
 * Returns the shard number of a request or command for a shard, and the offset of the inner request or command. Throws
 * a CborError if the bytes are invalid.
 */
export function shardAt(bytes: Uint8Array, offset: number): { readonly shard: number; readonly begin: number } {
  const reader = new CborReader(bytes, offset + shardHead.length);
  return { shard: shardFrom(reader.unsigned()), begin: reader.offset };
}

/** Decodes the number of a shard. */
export function shardFrom(cbor: CborValue | undefined): number {
  return integerFrom(cbor, 0, maxShardCount - 1, "a shard's number");
}

/** Decodes the name of a copy. */
export function copyNameFrom(shard: CborValue | undefined, frozenAt: CborValue | undefined): CopyName {
  return { shard: shardFrom(shard), frozenAt: counterFrom(frozenAt, 1, "frozenAt") };
}

/** Encodes a source. */
export function sourceToCbor(source: CopySource | null): CborValue {
  return source === null ? null : [source.group, source.frozenAt, source.since];
}

/** Decodes a source, which may be null; throws a ShapeError if it is invalid. */
export function sourceFrom(cbor: CborValue | undefined): CopySource | null {
  return cbor === null ? null : someSourceFrom(cbor);
}

/** Decodes a source that must not be null. */
export function someSourceFrom(cbor: CborValue | undefined): CopySource {
  const [group, frozenAt, since] = arrayOf(cbor, 3, "a source");
  return {
    group: groupFrom(group),
    frozenAt: counterFrom(frozenAt, 1, "frozenAt"),
    since: counterFrom(since, 1, "since"),
  };
}

/** Decodes a chunk of a copy. Does not copy its bytes. */
export function chunkFrom(name: CopyName, fields: readonly CborValue[]): CopyChunk {
  const [offset, bytes, isLast] = fields;
  if (!(bytes instanceof Uint8Array)) throw new ShapeError("a chunk of a shard must be bytes");
  return {
    ...name,
    offset: counterFrom(offset, 0, "offset"),
    bytes,
    isLast: booleanFrom(isLast, "isLast"),
  };
}

/** Encodes the chunk fields that come after the copy's name: `offset`, `bytes` and `isLast`. */
export function chunkToCbor({ offset, bytes, isLast }: CopyChunk): readonly CborValue[] {
  return [offset, bytes, isLast];
}

function adminToCbor(command: Exclude<GroupCommand, ShardCommand>): CborValue {
  switch (command.kind) {
    case "configure":
      return [command.isScoped ? scopedConfigureCode : configureCode, configurationToCbor(command.configuration)];
    case "install":
      return [installCode, command.chunk.shard, command.chunk.frozenAt, ...chunkToCbor(command.chunk)];
    case "drop":
      return [dropCode, command.shard, command.frozenAt, command.since];
    case "confirmed":
      return [confirmedCode, command.shard, command.frozenAt, command.group];
    case "replace":
      return [replaceCode, command.shard, command.frozenAt, sourceToCbor(command.source)];
    case "open":
      return [openCode, command.term, command.quotaBytes];
    case "versions":
      return [versionsCode, command.above];
    case "close":
      return [closeCode];
    case "countMemory":
      return [countMemoryCode];
  }
}

function adminFromCbor(items: readonly CborValue[]): GroupCommand {
  switch (items[0]) {
    case configureCode:
    case scopedConfigureCode: {
      const configuration = configurationFromCbor(arrayOf(items, 2, "configure")[1]);
      return { kind: "configure", configuration, isScoped: items[0] === scopedConfigureCode };
    }
    case installCode: {
      const [, shard, frozenAt, ...fields] = arrayOf(items, 6, "install");
      return { kind: "install", chunk: chunkFrom(copyNameFrom(shard, frozenAt), fields) };
    }
    case dropCode: {
      const [, shard, frozenAt, since] = arrayOf(items, 4, "drop");
      return { kind: "drop", ...copyNameFrom(shard, frozenAt), since: counterFrom(since, 1, "since") };
    }
    case confirmedCode: {
      const [, shard, frozenAt, group] = arrayOf(items, 4, "confirmed");
      return { kind: "confirmed", ...copyNameFrom(shard, frozenAt), group: groupFrom(group) };
    }
    case replaceCode: {
      const [, shard, frozenAt, source] = arrayOf(items, 4, "replace");
      return { kind: "replace", ...copyNameFrom(shard, frozenAt), source: sourceFrom(source) };
    }
    case openCode: {
      const [, term, quotaBytes] = arrayOf(items, 3, "open");
      return { kind: "open", term: counterFrom(term, 0, "term"), quotaBytes: counterFrom(quotaBytes, 0, "quotaBytes") };
    }
    case versionsCode:
      return { kind: "versions", above: counterFrom(arrayOf(items, 2, "versions")[1], 0, "above") };
    case closeCode:
      arrayOf(items, 1, "close");
      return { kind: "close" };
    case countMemoryCode:
      arrayOf(items, 1, "countMemory");
      return { kind: "countMemory" };
    default:
      throw new ShapeError(
        `group command ${formatValue(items[0])} is unknown; it may come from a later version of Balsa`,
      );
  }
}

/** Encodes a command for a shard from its encoded inner command. */
export function encodeForShard(shard: number, inner: Uint8Array): Uint8Array {
  sharedWriter.reset();
  sharedWriter.array(3);
  sharedWriter.integer(shardCode);
  sharedWriter.integer(shard);
  sharedWriter.raw(inner);
  return sharedWriter.finishIn(commandPool);
}

/** The encoding of commands in log entries. */
export const groupCommandCodec: CommandCodec<GroupCommand> = {
  encode(command) {
    if (command.kind === "shard") return encodeForShard(command.shard, shardProtocol.encode(command.command));
    sharedWriter.reset();
    sharedWriter.value(adminToCbor(command));
    return sharedWriter.finishIn(commandPool);
  },

  decode(bytes) {
    if (!isForShardAt(bytes, 0)) return adminFromCbor(arrayFrom(decodeCbor(bytes), "a group's command"));
    const { shard, begin } = shardAt(bytes, 0);
    return { kind: "shard", shard, command: shardProtocol.decode(bytes.subarray(begin)) };
  },

  sinceOf(command) {
    if (command.kind === "shard") return shardProtocol.sinceOf(command.command);
    if (command.kind === "configure" && command.configuration.hashTags) return hashTagsSince;
    if (command.kind === "configure") return command.isScoped ? scopedShardsSince : 0;
    if (command.kind === "countMemory") return countMemorySince;
    return command.kind === "versions" || command.kind === "close" ? keepVersionsSince : 0;
  },
};
