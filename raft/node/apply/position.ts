/**
 * The position that a program stores with its state on disk:
 *
 *     position = u32 CRC-32 of the rest, CBOR [cluster id, member id, index, term, snapshot index, diverged, progress]
 *
 * It needs no format version: a node that cannot read a position rebuilds the state.
 *
 * @module
 */
import { CborError } from "../../common/encoding/cbor_value.ts";
import { crc32 } from "../../common/encoding/checksums.ts";
import {
  anyValue,
  boolean,
  converted,
  decode,
  encode,
  list,
  nullable,
  struct,
  text,
  unsigned,
} from "../../common/encoding/layout.ts";
import type { EntryId, LogIndex, NodeId } from "../../core/types.ts";
import type { ApplierProgress } from "../contracts/durable_state.ts";

/** Whose state it is, and the last entry that it contains. */
export interface Position extends EntryId {
  readonly clusterId: string;
  readonly memberId: NodeId;
  /** The index of the node's newest stored snapshot at the time of the commit. */
  readonly snapshotIndex: LogIndex;
  /** Whether the node stopped because this state differs from that of other replicas. */
  readonly hasDiverged: boolean;
  readonly progress: ApplierProgress;
}

const checksumBytes = 4;

const layout = struct<Position>({
  clusterId: text,
  memberId: text,
  index: unsigned,
  term: unsigned,
  snapshotIndex: unsigned,
  hasDiverged: boolean,
  progress: list(nullable(converted(anyValue, Number, Number))),
});

/** Encodes a position. */
export function encodePosition(position: Position): Uint8Array {
  const body = encode(layout, position);
  const bytes = new Uint8Array(checksumBytes + body.length);
  new DataView(bytes.buffer).setUint32(0, crc32(body));
  bytes.set(body, checksumBytes);
  return bytes;
}

/** Decodes a position. Returns null if the bytes are not one. */
export function decodePosition(bytes: Uint8Array): Position | null {
  if (bytes.length < checksumBytes) return null;
  const body = bytes.subarray(checksumBytes);
  if (new DataView(bytes.buffer, bytes.byteOffset).getUint32(0) !== crc32(body)) return null;
  try {
    return decode(layout, body);
  } catch (error) {
    if (error instanceof CborError) return null;
    throw error;
  }
}
