/**
 * Replies, as a node writes them and a client reads them; see `protocol.ts`.
 *
 * @module
 */
import { nameOf, type NodeId } from "../core/types.ts";
import { failedReplySince } from "../core/version.ts";
import { CborError, type CborValue } from "../encoding/cbor.ts";
import { CborReader } from "../encoding/cbor_reader.ts";
import type { Shape } from "../encoding/shape.ts";
import { ShapeError } from "../encoding/fields.ts";
import { nullable, optional, text, toValue, union, unsigned } from "../encoding/layout.ts";
import type { NotDoneReason } from "../node/errors.ts";
import { defineThresholds } from "../hooks/thresholds.ts";
import type { BodyReader, BodyWriter } from "../wire/rpc.ts";
import type { RequestFailure } from "../wire/rpc_server.ts";

/** A reply for a command or query that was not executed, or whose outcome is unknown. */
export type Refusal =
  /** Not executed: retry at the leader. The leader's name and address are null if they are unknown. */
  | { readonly kind: "notLeader"; readonly leader: string | null; readonly address: string | null }
  /** Not executed: the session has expired. */
  | { readonly kind: "expired" }
  /**
   * Not executed: in a sharded store, another group serves the shard, as of the shard configuration with this number.
   * `group` is a hint: a former owner that may still serve the shard.
   */
  | { readonly kind: "elsewhere"; readonly number: number; readonly group?: number | undefined }
  /** If the kind is `unknown` or `failed`, the command may have been executed. Otherwise it was not executed. */
  | { readonly kind: MessageKind; readonly message: string };

type MessageKind =
  | "unknown"
  | "unavailable"
  | "badRequest"
  | "overloaded"
  | "diskFull"
  | "tooManyWaiting"
  | "forbidden"
  | "failed";

const doneCode = 0;
const refusals = union<Refusal>("reply", "kind", {
  notLeader: [1, { leader: nullable(text), address: nullable(text) }],
  unknown: [2, { message: text }],
  unavailable: [3, { message: text }],
  badRequest: [4, { message: text }],
  expired: [5, {}],
  overloaded: [6, { message: text }],
  diskFull: [7, { message: text }],
  tooManyWaiting: [8, { message: text }],
  elsewhere: [9, { number: unsigned, group: optional(unsigned) }],
  forbidden: [10, { message: text }],
  failed: [11, { message: text }],
});

/** A node's reply. */
export type Reply<Done> = { readonly kind: "done"; readonly done: Done } | Refusal;

/** Returns a writer of a refusal. */
export function refusalReply(refusal: Refusal): BodyWriter {
  return (writer) => refusals.write(writer, refusal);
}

/** Encodes a reply with one value. */
export function doneToCbor(done: CborValue): CborValue {
  return [doneCode, done];
}

/** Returns a writer of a reply with one item. */
export function itemReply<Item>(item: Item, shape: Shape<Item>): BodyWriter {
  return (writer) => {
    writer.array(2);
    writer.integer(doneCode);
    shape.write(writer, item);
  };
}

/** The size limit of replies. */
export const replyThresholds: { readonly bytes: number } = defineThresholds("replies", {
  /**
   * Size limit for the results or answers in one reply, in bytes. It is an eighth of the maximum size of a network
   * frame. Once a reply reaches this size, no more items are added, and the client requests the rest.
   */
  bytes: { normal: 1024 * 1024, tiny: 16 },
});

/** Returns the reply to a request that failed with an unexpected error. Clients do not retry such a request. */
export function failureReply({ message, clientVersion }: RequestFailure<unknown>, isCommand: boolean): CborValue {
  if (!isCommand) return toValue(refusals, { kind: "badRequest", message });
  // To older clients, a result of null means that the command may have been executed and its result is lost.
  return clientVersion >= failedReplySince ? toValue(refusals, { kind: "failed", message }) : doneToCbor([null]);
}

/** Returns a writer of a reply that contains as many of the results or answers as fit. */
export function listReply<Item>(items: readonly (Item | null)[], shape: Shape<Item>): BodyWriter {
  return (writer) => {
    const count = countThatFits(items, shape);
    writer.array(2);
    writer.integer(doneCode);
    writer.array(count);
    for (let at = 0; at < count; at++) {
      const item = items[at] ?? null;
      if (item === null) writer.null();
      else shape.write(writer, item);
    }
  };
}

function countThatFits<Item>(items: readonly (Item | null)[], shape: Shape<Item>): number {
  if (shape.bytesOf === undefined) return items.length;
  let bytes = 0;
  for (let count = 0; count < items.length; count++) {
    const item = items[count] ?? null;
    if (item !== null) bytes += shape.bytesOf(item);
    if (bytes >= replyThresholds.bytes) return count + 1;
  }
  return items.length;
}

/** Returns a reader of replies. `readDone` reads the value of a successful reply. */
export function replyReader<Done>(readDone: (reader: CborReader) => Done): BodyReader<Reply<Done>> {
  return (item, offset, isOwn) => {
    const reader = new CborReader(item, offset, { copyBytes: !isOwn });
    try {
      return { body: readReply(reader, readDone), end: reader.offset };
    } catch (error) {
      if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
      throw new CborError(`Cannot read the reply: ${error.message}`);
    }
  };
}

/**
 * One item of a reply: a command's result or a query's answer. It is null if the cluster no longer has the item. It is
 * a `ShapeError` if the item does not have the expected shape.
 */
export type ReplyItem<Item> = Item | ShapeError | null;

/** Returns a reader of replies with at least one result or answer. */
export function itemsReader<Item>(shape: Shape<Item>): BodyReader<Reply<readonly ReplyItem<Item>[]>> {
  return replyReader((reader) => {
    const count = reader.array();
    if (count === 0) throw new ShapeError("it has no results or answers");
    const items: ReplyItem<Item>[] = [];
    for (let at = 0; at < count; at++) items.push(reader.skipNull() ? null : readItem(reader, shape));
    return items;
  });
}

/** Returns a reader of replies that contain one answer. The reader wraps the answer in an array. */
export function itemReader<Item>(shape: Shape<Item>): BodyReader<Reply<readonly ReplyItem<Item>[]>> {
  return replyReader((reader) => [readItem(reader, shape)]);
}

function readItem<Item>(reader: CborReader, shape: Shape<Item>): Item | ShapeError {
  const begin = reader.offset;
  try {
    return shape.read(reader);
  } catch (error) {
    if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
    // Skip the item, so that the following items can still be read. If the item is not even valid CBOR, `skip` throws,
    // and the whole reply is rejected.
    reader.rewind(begin);
    reader.skip();
    return error instanceof ShapeError ? error : new ShapeError(error.message);
  }
}

function readReply<Done>(reader: CborReader, readDone: (reader: CborReader) => Done): Reply<Done> {
  const begin = reader.offset;
  if (reader.array() === 2 && reader.unsigned() === doneCode) return { kind: "done", done: readDone(reader) };
  reader.rewind(begin);
  return refusals.read(reader);
}

/** A node's view of the membership. */
interface Members {
  /** Why a node that is not a member is waiting; empty for a member. */
  readonly waiting: string;
  /** Why the cluster's version cannot be raised. */
  readonly versionProblem: string;
  /** Returns a member's address; null if it is unknown. */
  addressOf(id: NodeId): string | null;
}

/** Returns the reply for a command or query that was not executed. */
export function refusalOf(reason: NotDoneReason, leader: NodeId | null, members: Members): Refusal {
  if (leader === null && (reason === "notLeader" || reason === "notCaughtUp") && members.waiting !== "") {
    // Pass on the reason why the node is waiting.
    return { kind: "unavailable", message: members.waiting };
  }
  switch (reason) {
    case "notLeader":
    case "slotLost":
      return leader === null
        ? { kind: "notLeader", leader, address: null }
        : { kind: "notLeader", leader: nameOf(leader), address: members.addressOf(leader) };
    case "notUnderstood":
      return { kind: "badRequest", message: members.versionProblem };
    case "overloaded":
      return { kind: "overloaded", message: "too many commands are waiting to be committed" };
    case "diskFull":
      return { kind: "diskFull", message: "the leader's disk is full" };
    case "tooLarge":
      return { kind: "badRequest", message: "the command is too large" };
    case "transferringLeadership":
      return { kind: "unavailable", message: "leadership is being handed over" };
    case "configurationChangeInProgress":
      return { kind: "unavailable", message: "the configuration is being changed" };
    case "notCaughtUp":
      return {
        kind: "unavailable",
        message: "this server is not a member, or has not heard from a leader since it started",
      };
    case "stopped":
      return { kind: "unavailable", message: "this server has stopped" };
    case "aborted":
    case "timeout":
      return { kind: "unavailable", message: "no leader confirmed the request in time" };
  }
}
