/**
 * Repairs the client sessions in the `replicate()` snapshots of late 0.1, which could execute a command twice. In the
 * snapshots that a node wrote afterwards, the sessions are damaged in one of two ways:
 *
 * - A session lists one serial number twice, with both results.
 * - A session declares more results than it lists. The snapshot writer reads two flat arrays: one of numbers (each
 *   session's header fields and serial numbers), and one of results. It relies on the declared count to interleave
 *   them. After a wrong count, the writer put results between the wrong numbers, omitted the last results, and padded
 *   the snapshot with zeros and empty results.
 *
 * In both cases all numbers are present and in order. The results are also in order, but the last results may be
 * missing. The repair separates numbers from results and pairs them up again. A command whose result was omitted still
 * counts as executed.
 *
 * @module
 */
import { CborError, type CborValue } from "../../common/encoding/cbor_value.ts";
import { ShapeError } from "../../common/encoding/fields.ts";
import type { Shape } from "../../common/encoding/shape.ts";
import { decodeResult, type SessionsReader, type SnapshotHead } from "../../rsm/service/session_snapshot.ts";
import { maxOutstanding, type SessionTable } from "../../rsm/service/session_table.ts";

/** A session begins with its id, its last activity, its lowest serial number and its number of results. */
const headerFields = 4;

/**
 * Returns a reader that reads like `reader`. If that fails, it passes all fields to `repair`, which returns the sessions,
 * or null if it cannot repair them.
 */
export function repairingReader<Result>(
  reader: SessionsReader<Result>,
  repair: (fields: readonly CborValue[]) => SessionTable<Result | null> | null,
): SessionsReader<Result> {
  const kept: CborValue[][] = [];
  let damage: unknown = null;
  return {
    push(fields) {
      kept.push(fields.map((field) => field instanceof Uint8Array ? field.slice() : field));
      try {
        if (damage === null) reader.push(fields);
      } catch (error) {
        damage = error;
      }
    },
    finish() {
      try {
        if (damage === null) return reader.finish();
      } catch (error) {
        damage = error;
      }
      const repaired = repair(kept.flat());
      if (repaired === null) throw damage;
      return repaired;
    },
  };
}

/**
 * Loads the fields of all session frames into `sessions`, and returns the ids of the sessions in which a command ran
 * twice. If the fields are damaged in any other way, returns an empty array; the caller must discard `sessions`.
 */
export function repairSessions<Result>(
  fields: readonly CborValue[],
  { count, clusterTimeMs }: SnapshotHead,
  sessions: SessionTable<Result | null>,
  shape: Shape<Result>,
): number[] {
  const numbers = fields.filter((field) => typeof field === "number");
  const results = fields.filter((field) => typeof field !== "number").values();
  const affected: number[] = [];
  let at = 0;
  try {
    while (sessions.size < count) {
      const [id = 0, lastActiveMs = 0, lowestSerial = 0, declared = 0] = numbers.slice(at, at + headerFields);
      at += headerFields;
      if (id < 1 || lowestSerial < 1 || lastActiveMs > clusterTimeMs) return [];
      const kept = new Map<number, Result | null>();
      for (let listed = 0; listed < declared; listed++) {
        const [serial = 0, next = -1] = numbers.slice(at, at + 2);
        // `declared` may be too high, so `serial` may really be the id of the next session. The following number
        // distinguishes the two cases: a session id is followed by a timestamp (`lastActiveMs`), and a serial number is
        // not.
        const isNextSession = next >= lastActiveMs && next <= clusterTimeMs;
        if (isNextSession || serial < lowestSerial || serial >= lowestSerial + maxOutstanding) break;
        kept.set(serial, decodeResult(results.next().value ?? new Uint8Array(), shape));
        at++;
      }
      if (kept.size < declared) affected.push(id);
      sessions.load({ id, lastActiveMs, lowestSerial }, [...kept]);
    }
  } catch (error) {
    if (error instanceof ShapeError || error instanceof CborError) return [];
    throw error;
  }
  return numbers.slice(at).every((padding) => padding === 0) ? affected : [];
}
