/**
 * The entries that a `replicate()` leader of 0.15.0 computed for `replicate_log.ts` at cluster versions 6 to 9. Today's
 * leader cannot write those versions, but every replica must replay them.
 *
 * @module
 */
import { decodeCbor } from "../../../raft/common/encoding/cbor.ts";
import type { ObjectResult } from "../../../raft/replicate/program/object_protocol.ts";

/** What the leader contributes to an entry. */
export interface ComputedEntry {
  readonly changes: Uint8Array;
  readonly results: ObjectResult[];
}

/** The file is a gzipped CBOR array of these. A result is a list of its properties. */
type Row = [clusterVersion: number, id: number, changes: Uint8Array, results: [string, unknown][][]];

let rows: Promise<Row[]> | undefined;

async function readRows(): Promise<Row[]> {
  const file = await Deno.open(new URL("./old_entries.cbor.gz", import.meta.url));
  const bytes = await new Response(file.readable.pipeThrough(new DecompressionStream("gzip"))).bytes();
  return decodeCbor(bytes) as Row[];
}

/** Returns the entries of a cluster version, by their ids. */
export async function oldEntries(clusterVersion: number): Promise<Map<number, ComputedEntry>> {
  rows ??= readRows();
  const own = (await rows).filter(([version]) => version === clusterVersion);
  return new Map(own.map(([, id, changes, results]) => [id, {
    changes: changes.slice(),
    results: results.map((properties) => Object.fromEntries(properties) as ObjectResult),
  }]));
}
