/**
 * The type of an operation's definition, and the limits of common fields. Each operation is defined in one place: its
 * type, its fields with their limits, and its effect. The encoding, the validation of arguments and the keys that
 * select its shard are derived from that definition.
 *
 * @module
 */
import type { ConnectTable } from "../state/open_kv/table.ts";
import { maxKeyBytes, maxValueBytes } from "../limits.ts";
import type { LeaseTable } from "../state/leases.ts";
import type { LockTable } from "../state/locks.ts";
import type { NumericOutcome, Outcome, Store, ValueResult } from "../state/store.ts";
import type { Definition } from "../../raft/encoding/shape.ts";
import { type IntegerLimits, maxCounter, type TextLimits } from "../../raft/encoding/fields.ts";
import type { CommandContext } from "../../raft/service/served_machine.ts";

/** The state that operations change. */
export interface KvState {
  /** The keys and their values. */
  readonly store: Store;
  /** The leases and their keys. */
  readonly leases: LeaseTable;
  /** The locks. */
  readonly locks: LockTable;
  /** The table of `Deno.openKv`. */
  readonly table: ConnectTable;
}

/** Describes an operation or a query for messages that begin with "Cannot". */
export interface Described {
  /** A verb phrase for the action; the kind by default. */
  readonly verb?: string;
  /** The property that holds the object of the verb; "key" by default. */
  readonly names?: string;
}

/** Describes an operation or a query, even if its arguments are invalid. */
export function describe({ verb, names = "key" }: Described, item: { readonly kind: string }): string {
  const named: unknown = Reflect.get(item, names);
  const text = verb ?? String(item.kind);
  if (typeof named === "string") return `${text} ${JSON.stringify(named)}`;
  return typeof named === "number" ? `${text} ${named}` : text;
}

/**
 * The definition of an operation. One that returns a value, not a number, has the type `OperationDefinition<Item, Outcome>`.
 * `tests/kv/operations/definitions_test.ts` checks what the types cannot.
 */
export interface OperationDefinition<Item extends { readonly kind: string }, Result extends Outcome = NumericOutcome>
  extends Definition<Item>, Described {
  /**
   * The first cluster version that has the operation; 0 for those of the first release. A new operation needs a new version
   * (`raft/core/version.ts`), or it would reach replicas that cannot decode it.
   */
  readonly since: number;
  /**
   * The data that it reads or writes. This decides which access tokens allow it, and how a sharded store routes it.
   * - "keys": only the keys and locks in its fields with the limits {@link key} or {@link lockName}. They select the shard.
   * - "prefix": the keys that begin with its `prefix`, which are in all shards.
   * - "store": anything else. Tokens that are restricted to a prefix do not allow it.
   */
  readonly scope: "keys" | "store" | (Item extends { readonly prefix: string } ? "prefix" : never);
  /** The maximum size of the value that it returns, in bytes, at most `maxValueBytes`; 0 if it returns a number. */
  readonly maxResultBytes: ValueResult extends Result ? number : 0;
  /** Whether only the leader may propose it (`kv/server/leader_tasks.ts`), not clients; false by default. */
  readonly leaderOnly?: true;
  /**
   * Executes the operation and returns its outcome. It must be deterministic, must not throw, and must change nothing if it
   * fails. After deleting a key it must detach the key from its lease with `leases.attach(key, 0)`.
   */
  apply(state: KvState, item: Item, context: CommandContext): Result;
}

/** A key. It selects the shard. */
export const key: TextLimits = { name: "the key", least: 1, most: maxKeyBytes, isKey: true };
/** The name of a lock. It selects the shard. */
export const lockName: TextLimits = { name: "the name", least: 1, most: maxKeyBytes, isKey: true };
/** A key prefix or a range bound; may be "". */
export const prefix: TextLimits = { name: "the prefix", least: 0, most: maxKeyBytes };
/** A value. */
export const value: TextLimits = { name: "the value", least: 0, most: maxValueBytes, advice: ", or use putJson" };
/** The expected version of a key. */
export const version: IntegerLimits = {
  name: "the version",
  least: 0,
  most: maxCounter,
  advice: "use 0 for a missing key, or the version that a read has returned",
};
/** The fencing token of a lock. */
export const token: IntegerLimits = { name: "token", least: 1, most: maxCounter };
/** The id of a lease. */
export const lease: IntegerLimits = { name: "lease", least: 1, most: maxCounter };
