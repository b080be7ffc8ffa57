/**
 * The commands of a shard group, and their encoding in its log: CBOR arrays that start with a numeric code.
 *
 * | command | bytes |
 * |---|---|
 * | shard | `[16, shard, entry]`: an entry (`raft/rsm/service/protocol.ts`) of the key/value store for one shard |
 * | configure | `[17, configuration]`: see `config_codec.ts` |
 * | install | `[18, shard, frozenAt, offset, bytes, isLast]` |
 * | drop | `[19, shard, frozenAt, since]` |
 * | confirmed | `[20, shard, frozenAt, group]` |
 * | replace | `[21, shard, frozenAt, source]`, source being `[group, frozenAt, since]` or null |
 * | open | `[22, term, quotaBytes]` |
 * | versions | `[23, above]` |
 * | close | `[24]` |
 * | configure, scoped | `[25, configuration]`: new shards start at a time-based sequence number |
 * | countMemory | `[26]` |
 * | configure, gradual | `[27, configuration]`: like 25, but reassigned shards are served until they are frozen |
 * | freeze | `[28, shard, frozenAt]` |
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
import { type GroupId, maxShardCount, type ShardConfiguration, type ShardCopy } from "./config.ts";
import { configurationLayout, groupLayout } from "./config_codec.ts";
import { CborReader } from "../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { integerFrom } from "../../raft/common/encoding/fields.ts";
import {
  boolean,
  bytes,
  type FieldLayouts,
  fromBytes,
  inline,
  integer,
  type Layout,
  nullable,
  struct,
  union,
} from "../../raft/common/encoding/layout.ts";
import type { CommandCodec } from "../../raft/rsm/machine/state_machine.ts";
import { commandPool, ServiceProtocol, type SessionCommand } from "../../raft/rsm/service/protocol.ts";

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
   * of `store_identity.ts`. With `isGradual`, which implies `isScoped`, each reassigned shard is served until its
   * "freeze" command.
   */
  | {
    readonly kind: "configure";
    readonly configuration: ShardConfiguration;
    readonly isScoped?: boolean;
    readonly isGradual?: boolean;
  }
  /** Stops serving a reassigned shard, because its next owner is ready to fetch it. */
  | { readonly kind: "freeze" } & CopyName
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
  /** From now on, all shards of the group keep key versions monotonic; see `kv/legacy/key_versions.ts`. */
  | { readonly kind: "versions"; readonly above: number }
  /** From now on, the group's quota counts memory usage instead of encoded size; see `kv/legacy/accounting.ts`. */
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
  return { shard: integerFrom(reader.unsigned(), 0, maxShardCount - 1, "a shard's number"), begin: reader.offset };
}

/** The number of a shard. */
export const shardLayout: Layout<number> = integer("a shard's number", 0, maxShardCount - 1);
/** The number of the configuration that reassigned a shard. */
export const frozenAtLayout: Layout<number> = integer("frozenAt", 1);
const since = integer("since", 1);
const copyName = { shard: shardLayout, frozenAt: frozenAtLayout };

/** The format of a {@link CopySource}. */
export const sourceLayout: Layout<CopySource> = struct({ group: groupLayout, frozenAt: frozenAtLayout, since });

/** The fields of a chunk that follow the number of its shard. */
export const chunkFields: FieldLayouts<Omit<CopyChunk, "shard">> = {
  frozenAt: frozenAtLayout,
  offset: integer("offset"),
  bytes,
  isLast: boolean,
};

/** The commands for the group as a whole, as they are stored: "configure" has three codes. */
type StoredCommand =
  | Exclude<GroupCommand, { readonly kind: "shard" | "configure" }>
  | { readonly kind: "unscoped" | "scoped" | "gradual"; readonly configuration: ShardConfiguration };

const storedCommands = union<StoredCommand>("group command", "kind", {
  unscoped: [17, { configuration: configurationLayout }],
  install: [18, { chunk: inline<CopyChunk>({ shard: shardLayout, ...chunkFields }) }],
  drop: [19, { ...copyName, since }],
  confirmed: [20, { ...copyName, group: groupLayout }],
  replace: [21, { ...copyName, source: nullable(sourceLayout) }],
  open: [22, { term: integer("term"), quotaBytes: integer("quotaBytes") }],
  versions: [23, { above: integer("above") }],
  close: [24, {}],
  scoped: [25, { configuration: configurationLayout }],
  countMemory: [26, {}],
  gradual: [27, { configuration: configurationLayout }],
  freeze: [28, copyName],
});

/** Whether an encoded command may be a "configure", which is an array of two items under each of its codes. */
export function mayConfigure(bytes: Uint8Array): boolean {
  return bytes[0] === 0x82;
}

function toStored(command: Exclude<GroupCommand, ShardCommand>): StoredCommand {
  if (command.kind !== "configure") return command;
  if (command.isGradual) return { ...command, kind: "gradual" };
  return { ...command, kind: command.isScoped ? "scoped" : "unscoped" };
}

function fromStored(stored: StoredCommand): GroupCommand {
  if (!("configuration" in stored)) return stored;
  const { kind, configuration } = stored;
  return {
    kind: "configure",
    configuration,
    isScoped: kind !== "unscoped",
    ...kind === "gradual" && { isGradual: true },
  };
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
    storedCommands.write(sharedWriter, toStored(command));
    return sharedWriter.finishIn(commandPool);
  },

  decode(bytes) {
    if (!isForShardAt(bytes, 0)) return fromStored(fromBytes(storedCommands, bytes));
    const { shard, begin } = shardAt(bytes, 0);
    return { kind: "shard", shard, command: shardProtocol.decode(bytes.subarray(begin)) };
  },

  sinceOf: (command) => command.kind === "shard" ? shardProtocol.sinceOf(command.command) : 0,
};
