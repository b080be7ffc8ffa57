/**
 * All operations. To add one, define it, add it to the table at the end of this file, and add a method to the Clerk.
 *
 * @module
 */
import type { Outcome } from "../state/store.ts";
import { connectWrite } from "./connect.ts";
import { append, deleteKey, deletePrefix, increment, put, putIfVersion, putWithLease, rename } from "./keys.ts";
import { expireLeases, grantLease, keepLeaseAlive, revokeLease } from "./leases.ts";
import { acquireLock, releaseLock, renewLock } from "./locks.ts";
import { describe, type KvState, type OperationDefinition } from "./operation.ts";
import { keepVersions, setQuota } from "./settings.ts";
import { transaction } from "./transaction.ts";
import { type ItemOf, OneOf } from "../../raft/encoding/shape.ts";
import type { CommandContext } from "../../raft/service/served_machine.ts";
import type { ServiceRequest } from "../../raft/service/protocol.ts";

const all = {
  put,
  append,
  putIfVersion,
  delete: deleteKey,
  transaction,
  deletePrefix,
  increment,
  putWithLease,
  rename,
  acquireLock,
  renewLock,
  releaseLock,
  grantLease,
  keepLeaseAlive,
  revokeLease,
  expireLeases,
  connectWrite,
  setQuota,
  keepVersions,
};

/** An operation with its arguments. */
export type Operation = ItemOf<typeof all>;

const definitions = Object.values(all) as readonly OperationDefinition<Operation>[];
const byKind = new Map(definitions.map((definition) => [definition.kind, definition]));

/** The encoding of operations, the checks of their arguments, and their keys. */
export const operations: OneOf<Operation> = new OneOf<Operation>("operation", definitions);

/** Executes an operation; returns its outcome. */
export function execute(state: KvState, operation: Operation, context: CommandContext): Outcome {
  const definition = byKind.get(operation.kind);
  if (definition === undefined) throw new Error(`no operation is called ${operation.kind}`);
  return definition.apply(state, operation, context);
}

/** Returns why a client's request is refused; null if it is not. Clients must not do what leaders do by themselves. */
export function rejectInternalOperation(request: ServiceRequest<Operation, unknown>): string | null {
  if (request.kind !== "execute" || request.command.kind === "open" || request.command.kind === "tokens") return null;
  const refused = request.command.commands.find((one) => one !== null && byKind.get(one.kind)?.leaderOnly);
  return refused ? `only the leader may ${operationText(refused)}` : null;
}

/** Describes an operation for messages that begin with "Cannot". */
export function operationText(operation: Operation): string {
  return describe(byKind.get(operation.kind) ?? {}, operation);
}
