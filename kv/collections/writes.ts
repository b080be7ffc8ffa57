/**
 * Writes one record, alone or within a transaction. The store maintains its index entries.
 *
 * @module
 */
import type { Attempt } from "./attempt.ts";
import { ensureIndexes } from "./builder.ts";
import type { Call } from "./call.ts";
import { cannotStore, CollectionError } from "./errors.ts";
import { type Doc, type Handle, storedOf } from "./handle.ts";
import { isSame } from "./json_values.ts";
import type { Part } from "./parts.ts";
import { jsonToInsert, jsonToUpdate } from "./record_json.ts";
import { commit, explained } from "./requests.ts";
import { endTurn, takeTurn } from "./turns.ts";
import { checkFree, lookUp, uniqueIndexesOf } from "./tx_reads.ts";
import { coreOf } from "../client/core.ts";
import type { KeyCalls, ReadResult, Value } from "../client/mod.ts";
import { randomName } from "../client/queue/keys.ts";
import { nameProblem, parseObject } from "../state/collections/index_keys.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** A record's new TTL. Null stands for none. Undefined does too, except that an update then keeps the old one. */
export type Ttl = number | null | undefined;

/** A record to store, which its schema has checked or is checking. */
export interface Insert {
  readonly kind: "insert" | "put";
  readonly id: string;
  readonly isNewId: boolean;
  readonly json: string | Promise<string>;
  readonly ttlMs: number | undefined;
}

export type Write =
  | Insert
  | { readonly kind: "update"; readonly id: string; readonly ttlMs: Ttl; change(old: Doc): unknown }
  | { readonly kind: "delete"; readonly id: string; readonly ttlMs?: undefined };

/** The record's JSON after an insert or update. After a deletion, null unless the record existed. */
type Written = Value | null;

const missing: ReadResult = { value: "", version: 0 };
const slowSchema = "the schema hangs";

/** The time in each Clerk's last id, in microseconds since the Unix epoch. */
const lastStamps = new WeakMap<KeyCalls, number>();

/** Ids sort by time: exactly for one Clerk, and by their clocks across Clerks. */
export function newId(clerk: KeyCalls): string {
  const stamp = Math.max((lastStamps.get(clerk) ?? 0) + 1, Math.floor(clerk.clock.wallMs()) * 1000);
  lastStamps.set(clerk, stamp);
  return stamp.toString(36).padStart(11, "0") + randomName(clerk.random);
}

/** Checks a record at once, because the caller may change its object before the call's turn comes. */
export function insertOf(handle: Handle, kind: Insert["kind"], fields: unknown, ttlMs: Ttl): Insert {
  const given = (fields as Partial<Doc> | null)?.id ?? undefined;
  const isNewId = given === undefined && kind === "insert";
  const id = isNewId ? newId(handle.clerk) : given as string;
  const problem = isNewId ? null : nameProblem("the id", id);
  if (problem !== null) throw cannotStore(problem);
  const json = jsonToInsert(handle, id, fields);
  // The failure of an async schema is reported in the call's turn.
  if (typeof json !== "string") json.catch(() => {});
  return { kind, id, isNewId, json, ttlMs: ttlMs ?? undefined };
}

/** Whether a stored record equals `json`, in any order of its fields. */
export function isRepeat(id: string, json: string, stored: Value): boolean {
  if (stored === json) return true;
  const doc = parseObject(stored);
  return doc !== null && isSame({ ...JSON.parse(json), id }, { ...doc, id });
}

const idTaken = (id: string): Error =>
  new CollectionError("taken", `Cannot store ${quote(id)}: that id is in use`, { index: "id", holder: id });

/** Returns a record's next JSON, or null if it will be missing. */
function nextOf(handle: Handle, write: Write, old: Value | null): string | Promise<string> | null {
  if (write.kind !== "update") return write.kind === "delete" ? null : write.json;
  return old === null ? null : jsonToUpdate(handle, write.id, old, write.change);
}

/** An insert, a put and a deletion take one round trip, and an update two. */
export async function writeAlone(call: Call, handle: Handle, write: Write): Promise<Written> {
  const { clerk } = call;
  const { kind, id, ttlMs } = write;
  const key = handle.records + id;
  // No request is in flight in a wait for the turn or the schema, or in a pause.
  const endWork = coreOf(clerk).lifetime.beginWork();
  let hasTurn = false;
  try {
    const waiting = takeTurn(call, key);
    if (waiting !== null) await waiting;
    hasTurn = true;
    if (kind === "delete") return await deleteAlone(call, handle, key) ? "" : null;
    let found = kind === "update" ? await clerk.getWithVersion(key, call.limits()) : missing;
    for (let round = 0;; round++) {
      const { version } = found;
      const stored = storedOf(found);
      const checking = nextOf(handle, write, stored);
      if (checking === null) return null;
      const value = typeof checking === "string" ? checking : await call.wait(checking, slowSchema);
      if (kind === "insert" && stored !== null) {
        if (isRepeat(id, value, stored)) return stored;
        throw idTaken(id);
      }
      if (value === stored && ttlMs === undefined) return value;
      const compare = handle.guardsOf(handle.unique);
      if (kind !== "put") compare.push({ key, version });
      const keepTtl = kind === "update" && ttlMs === undefined;
      const put = { kind: "put", key, value, ttlMs: ttlMs ?? undefined, keepTtl } as const;
      if (await commit(call, { compare, then: [put] }, handle, id)) return value;

      if (round > 0) await call.pause();
      if (kind !== "put") found = await clerk.getWithVersion(key, call.limits());
      if (found.version === version) await ensureIndexes(call, handle, handle.unique);
      else call.resumeAfterConflict(key);
    }
  } catch (error) {
    throw call.explainTimeout(error);
  } finally {
    if (hasTurn) endTurn(call, key);
    endWork();
  }
}

/** The comparison decides nothing. It only makes a cluster refuse the request if it would not delete the entries too. */
async function deleteAlone(call: Call, handle: Handle, key: string): Promise<boolean> {
  const steps = [{ kind: "delete", key }] as const;
  try {
    const { results: [result] } = await call.clerk.txn(
      { compare: handle.guardsOf([]), then: steps, else: steps },
      call.limits(),
    );
    return result?.kind === "delete" && result.existed;
  } catch (error) {
    throw explained(error);
  }
}

/** Nothing is written until all checks have passed, because the transaction's function may catch an error. */
export function writeInTx(tx: Attempt, handle: Handle, write: Write, part: Part | undefined): Promise<Written> {
  const { kind, id, ttlMs } = write;
  const { mayGuess, isChecked } = tx.options;
  const key = handle.records + id;
  if (write.kind === "insert" && (mayGuess || write.isNewId)) tx.guessMissing(key);
  const reading = tx.read(key);
  if (isChecked && "json" in write) {
    // Sends the lookups now. The call repeats them in its turn, and then finds them done.
    Promise.resolve(write.json).then((json) => lookUp(tx, handle, id, json, null)).catch(() => {});
  }
  return tx.inTurn(async () => {
    const stored = await reading;
    const own = tx.writesIn(handle).byId.get(id);
    const old = own === undefined ? stored : own.next;
    const next = await tx.enter(() => nextOf(handle, write, old));
    if (kind === "insert" && old !== null) throw idTaken(id);
    const isUnchanged = next === old && kind !== "put" && (next === null || ttlMs === undefined);
    if (isUnchanged) return next;
    if (isChecked && next !== null) checkFree(tx, handle, id, await lookUp(tx, handle, id, next, old));
    else if (isChecked) await uniqueIndexesOf(tx, handle, []);
    const ttl = kind === "update" && ttlMs === undefined
      ? own?.ttl ?? { keepTtl: true }
      : { ttlMs: ttlMs ?? undefined };
    tx.write(handle, id, { stored, next, ttl }, part);
    return next ?? old;
  });
}
