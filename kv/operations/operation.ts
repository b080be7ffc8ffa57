/**
 * The definition of an operation, and fields that many operations share. Each operation is defined once: its type, its
 * fields with their limits, and its effect. Its encoding, the checks of its arguments and the keys that decide its shard
 * follow from that.
 *
 * @module
 */
import type { ConnectTable } from "../state/open_kv/table.ts";
import { maxKeyBytes, maxValueBytes } from "../limits.ts";
import type { LeaseTable } from "../state/leases.ts";
import type { LockTable } from "../state/locks.ts";
import type { Outcome, Store } from "../state/store.ts";
import type { Definition } from "../../raft/encoding/shape.ts";
import { type IntegerLimits, maxCounter, type TextLimits } from "../../raft/encoding/fields.ts";
import type { CommandContext } from "../../raft/service/served_machine.ts";

/** The state that operations change. */
export interface KvState {
  /** The keys and their values. */
  readonly store: Store;
  /** The leases, and the keys that are tied to them. */
  readonly leases: LeaseTable;
  /** The locks. */
  readonly locks: LockTable;
  /** The table of `Deno.openKv`. */
  readonly table: ConnectTable;
}

/** Describes an operation or a query for messages that begin with "Cannot". */
export interface Described {
  /** What it does; its kind by default. */
  readonly verb?: string;
  /** The property that names its object; "key" by default. */
  readonly names?: string;
}

/** Describes an operation or a query, also one with invalid arguments. */
export function describe({ verb, names = "key" }: Described, item: { readonly kind: string }): string {
  const named: unknown = Reflect.get(item, names);
  const text = verb ?? String(item.kind);
  if (typeof named === "string") return `${text} ${JSON.stringify(named)}`;
  return typeof named === "number" ? `${text} ${named}` : text;
}

/** The definition of an operation. */
export interface OperationDefinition<Item extends { readonly kind: string }> extends Definition<Item>, Described {
  /** Whether only leaders may propose it, by themselves (`kv/server/leader_tasks.ts`); false by default. */
  readonly leaderOnly?: true;
  /** Executes the operation; returns its outcome. */
  apply(state: KvState, item: Item, context: CommandContext): Outcome;
}

/** A key; decides the shard. */
export const key: TextLimits = { name: "the key", least: 1, most: maxKeyBytes, isKey: true };
/** The name of a lock; decides the shard. */
export const lockName: TextLimits = { name: "the name", least: 1, most: maxKeyBytes, isKey: true };
/** A prefix or a bound of keys; may be "". */
export const prefix: TextLimits = { name: "the prefix", least: 0, most: maxKeyBytes };
/** A value. */
export const value: TextLimits = { name: "the value", least: 0, most: maxValueBytes, advice: ", or use putJson" };
/** The version that a key must have. */
export const version: IntegerLimits = {
  name: "the version",
  least: 0,
  most: maxCounter,
  advice: "use 0 for a missing key, or the version that a read has returned",
};
/** The token of a lock. */
export const token: IntegerLimits = { name: "token", least: 1, most: maxCounter };
/** The id of a lease. */
export const lease: IntegerLimits = { name: "lease", least: 1, most: maxCounter };
