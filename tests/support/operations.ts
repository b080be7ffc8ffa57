/**
 * Operations on their way to a node.
 *
 * @module
 */
import { type Operation, operations } from "../../kv/operations/mod.ts";
import type { Value } from "../../kv/values.ts";
import { CborReader } from "../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";

/** An operation as a client makes it. Only a node has values that are still encoded. */
export type AsSent<Item> = Item extends { readonly value: unknown } ? Omit<Item, "value"> & { readonly value: Value }
  : Item;

/** Returns an operation as a node decodes it, and the bytes to which it may refer. */
export function received(operation: Operation): { readonly decoded: Operation; readonly bytes: Uint8Array } {
  const writer = new CborWriter();
  operations.write(writer, operation);
  const bytes = writer.finish();
  return { decoded: operations.read(new CborReader(bytes)), bytes };
}
