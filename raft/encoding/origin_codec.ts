/**
 * Encodes a cluster's *origin*: the list of its predecessors. A cluster has a predecessor if it was recovered from
 * another cluster's data directory or restored from another cluster's backup.
 *
 * ```text
 * origin   = [isBegun, [cluster id, …]]        the predecessor clusters, oldest first
 * ```
 *
 * @module
 */
import { CborError } from "./cbor_value.ts";
import type { CborReader } from "./cbor_reader.ts";
import type { CborWriter } from "./cbor_writer.ts";

/** The predecessors of a recovered or restored cluster. */
export interface ClusterOrigin {
  /**
   * Whether the cluster has started serving. Before it starts, its node checks whether a predecessor is still running;
   * see `members/continued.ts`.
   */
  readonly isBegun: boolean;
  /** Ids of the predecessor clusters, oldest first; at least one. */
  readonly formerIds: readonly string[];
}

/**
 * Maximum number of predecessors that a cluster remembers. The limit ensures that the ids fit into a connection's
 * handshake.
 */
export const maxFormerIds = 32;

/** Writes an origin. */
export function writeOrigin(writer: CborWriter, { isBegun, formerIds }: ClusterOrigin): void {
  writer.array(2);
  writer.boolean(isBegun);
  writer.array(formerIds.length);
  for (const id of formerIds) writer.text(id);
}

/** Reads an origin. Throws a {@link CborError} if the origin is invalid. */
export function readOrigin(reader: CborReader): ClusterOrigin {
  reader.expectArray(2);
  const isBegun = reader.boolean();
  const count = reader.array();
  if (count > maxFormerIds) throw new CborError(`Cannot accept ${count} former clusters: ${maxFormerIds} is the limit`);
  return { isBegun, formerIds: Array.from({ length: count }, () => reader.text()) };
}
