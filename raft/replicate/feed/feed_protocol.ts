/**
 * The queries with which a `connect()` client keeps its copy of the state up to date, and their answers.
 *
 * ```text
 * query  = [0, id]                               the changes since state `id`; may long-poll. Id 0 starts a transfer
 *        | [1, transfer, at]                     the chunk with index `at` of a transfer
 *        | [2, state, cursor]                    a page of jobs; see `jobs/listing.ts`
 * answer = [0, isLast, [id, changes, …]]         each set of changes, with the id of the resulting state
 *        | [1, id, transfer, at, false, bytes]   a chunk of the encoded state with this id
 *        | [1, id, 2^32 + crc, at, true, bytes]  the last chunk, with the CRC-32 of all chunks
 *        | [2]                                   unknown id or transfer, no state yet, or too many transfers
 *        | [3, bytes]                            a page of jobs
 * ```
 *
 * A *transfer* sends the whole encoded state to a client, one chunk per query.
 *
 * A state's id is the id of the log entry that last changed the state (`raft/replicate/speculation/changes_entry.ts`). The id
 * is random, so it identifies one state across all nodes of all clusters. The exception is id 0, which means "no id". A
 * state has id 0 if it was last changed by a command from before cluster version 4, which every node ran itself (see
 * `legacy/commands.ts`).
 *
 * @module
 */
import { text, union, unsigned } from "../../common/encoding/layout.ts";
import type { Shape } from "../../common/encoding/shape.ts";

/** A query about the state. */
export type FeedQuery =
  | { readonly kind: "since"; readonly id: number }
  | { readonly kind: "chunk"; readonly transfer: number; readonly at: number }
  | JobsQuery;

/** Asks for the jobs in `state` ("" for all) that follow the slot `cursor` ("" for the first page). */
export interface JobsQuery {
  readonly kind: "jobs";
  readonly state: string;
  readonly cursor: string;
}

/** The answer to a {@link FeedQuery}. */
export type FeedAnswer =
  | { readonly kind: "changes"; readonly isLast: boolean; readonly changes: readonly KeptChanges[] }
  | StateChunk
  | { readonly kind: "jobs"; readonly page: Uint8Array }
  | { readonly kind: "none" };

/** A part of the encoded state. */
export interface StateChunk {
  readonly kind: "chunk";
  /** The id of the state. */
  readonly id: number;
  /** The transfer id with which to request the next chunk; meaningless in the last chunk. */
  readonly transfer: number;
  /** The number of this chunk, from 0. */
  readonly at: number;
  readonly isLast: boolean;
  /** The CRC-32 of all chunks. It is null in every chunk but the last. */
  readonly checksum: number | null;
  readonly bytes: Uint8Array;
}

/** A set of changes, and the id of the state that they produce. */
export interface KeptChanges {
  /** The id of the resulting state. */
  readonly id: number;
  /** See `changes.ts`. */
  readonly changes: Uint8Array;
}

/** An offset that is added to a checksum to distinguish it from a transfer id. */
const checksumBase = 2 ** 32;

/** Returns an upper bound for the encoded size of a set of changes, including its id and length. */
export function bytesOfChanges({ changes }: KeptChanges): number {
  return changes.length + 14;
}

/** Encodes queries. */
export const feedQueries: Shape<FeedQuery> = union<FeedQuery>("a query of kind", "kind", {
  since: [0, { id: unsigned }],
  chunk: [1, { transfer: unsigned, at: unsigned }],
  jobs: [2, { state: text, cursor: text }],
});

/** Encodes answers. */
export const feedAnswers: Shape<FeedAnswer> = {
  write(to, answer) {
    if (answer.kind === "jobs") return to.value([3, answer.page]);
    if (answer.kind === "none") return to.value([2]);
    if (answer.kind === "changes") {
      to.array(3);
      to.integer(0);
      to.boolean(answer.isLast);
      to.array(2 * answer.changes.length);
      for (const { id, changes } of answer.changes) {
        to.integer(id);
        to.bytes(changes);
      }
    } else {
      const { id, transfer, at, isLast, checksum, bytes } = answer;
      to.value([1, id, checksum === null ? transfer : checksumBase + checksum, at, isLast, bytes]);
    }
  },
  read(from) {
    from.array();
    const kind = from.unsigned();
    if (kind === 2) return { kind: "none" };
    if (kind === 3) return { kind: "jobs", page: from.bytes() };
    if (kind === 0) {
      const isLast = from.boolean();
      const items = from.array();
      const changes = Array.from({ length: items / 2 }, () => ({ id: from.unsigned(), changes: from.bytes() }));
      return { kind: "changes", isLast, changes };
    }
    const id = from.unsigned();
    const transfer = from.unsigned();
    const at = from.unsigned();
    const isLast = from.boolean();
    const checksum = isLast ? transfer - checksumBase : null;
    return { kind: "chunk", id, transfer, at, isLast, checksum, bytes: from.bytes() };
  },
  bytesOf(answer) {
    if (answer.kind === "changes") return answer.changes.reduce((sum, one) => sum + bytesOfChanges(one), 0);
    if (answer.kind === "jobs") return answer.page.length;
    return answer.kind === "chunk" ? answer.bytes.length : 0;
  },
};
