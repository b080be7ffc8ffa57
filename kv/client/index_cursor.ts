/**
 * The cursors that users get. Each holds a position, after a checksum of that position and of its query. The checksum
 * detects mistakes. It need not resist forgery, because a position can only narrow a query's range.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { crc32 } from "../../raft/common/encoding/checksums.ts";

/** All that decides which records a query selects, and in which order. Equal queries have the same JSON. */
export type QueryIdentity = readonly unknown[];

const checksumBytes = 4;

export function encodeCursor(query: QueryIdentity, position: string): string {
  const bytes = Buffer.from("\0".repeat(checksumBytes) + position);
  bytes.writeUInt32BE(crc32(Buffer.from(JSON.stringify(query) + position)));
  return bytes.toString("base64url");
}

/** Returns the position, or null unless the cursor is of this query. */
export function decodeCursor(query: QueryIdentity, cursor: string): string | null {
  const position = Buffer.from(cursor, "base64url").toString("utf8", checksumBytes);
  return encodeCursor(query, position) === cursor ? position : null;
}
