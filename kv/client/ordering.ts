/**
 * What the store's operations and queries read and write, so that a Clerk can keep the order of its calls on a key. See
 * `raft/rsm/service/client/order/call_order.ts`.
 *
 * A comparison is a read. What a transaction reads decides what it writes, so later writes follow even its ranges.
 * Locks and leases have claims of their own. Renewals and the waiters of a lock have none, and so never wait. The keys
 * that `revokeLease` deletes are unknown here, so it is ordered only with the calls that name its lease.
 *
 * @module
 */
import { type Operation, unwrapped } from "../operations/mod.ts";
import { boundsOf, type KeySelection } from "../operations/pages.ts";
import type { KvQuery } from "../operations/queries.ts";
import type { Step } from "../operations/steps.ts";
import type { Branches } from "../operations/transaction.ts";
import { nameOfCatalog } from "../state/collections/catalog.ts";
import type { Outcome, ReadResult } from "../state/store.ts";
import { copyOfValue } from "../values.ts";
import type { CallOrder } from "../../raft/rsm/service/client/order/call_order.ts";
import { type Access, Claim } from "../../raft/rsm/service/client/order/claims.ts";
import type { Ordering } from "../../raft/rsm/service/client/order/gate.ts";

/** The proxies of one batch then keep about a megabyte in the session, which has at least four. */
const maxProxiedLength = 16 * 1024;

/** See {@link withFewRanges}. */
const maxRangeClaims = 128;

/** Returns the rules for the client of one store or shard. Different shards use the same ids for their leases. */
export function orderingOf(order: CallOrder, shard: number): Ordering<Operation | KvQuery> {
  return {
    order,
    claimsOf: (item, kind) =>
      kind === "commands"
        ? claimsOf(item as Operation, shard)
        : claimsOfQuery(item as KvQuery, kind === "stale", shard),
    // The caller may change an array of bytes after the call.
    sizeOfPut: (item) => isPlainPut(item) && typeof item.value === "string" ? item.value.length : null,
    canRide: ({ kind }) => kind === "get",
    proxyOf: (get): Operation => {
      const then = [get as Extract<KvQuery, { kind: "get" }>];
      return { kind: "txn", comparisons: [], then, else: [], hasFallback: false };
    },
    isSmall: (answer) => (answer as ReadResult).value.length <= maxProxiedLength,
    answerAfter: (host, outcome) =>
      host.kind === "get" ? copyOf(outcome as ReadResult) : answerAfter(host as Operation, outcome as Outcome),
  };
}

function answerAfter(command: Operation, outcome: Outcome): ReadResult | null {
  if (typeof outcome === "number") {
    // The store rewrites a catalog that is put.
    return isPlainPut(command) && nameOfCatalog(command.key) === null
      ? { value: command.value as string, version: outcome }
      : null;
  }
  const [read] = outcome.kind === "results" ? outcome.results : [];
  return read?.kind === "get" ? copyOf(read) : null;
}

/** Several gets may ride on one host, and each caller owns its bytes. */
function copyOf({ value, version }: ReadResult): ReadResult {
  return { value: copyOfValue(value), version };
}

function isPlainPut(item: Operation | KvQuery): item is Extract<Operation, { kind: "put" | "putWithTtl" }> {
  return item.kind === "put" || item.kind === "putWithTtl";
}

/** Returns the claims of an operation. */
export function claimsOf(keyed: Operation, shard = 0): Claim[] {
  const operation = unwrapped(keyed);
  switch (operation.kind) {
    case "transaction":
    case "txn":
      return claimsOfTransaction(operation, shard);
    case "deletePrefix":
      return rangeClaims("write", { prefix: operation.prefix });
    case "declareIndexes":
      // It judges the records that were written before it, and governs those after it. Queries follow it by the key.
      return [...rangeClaims("read", { prefix: operation.key }), ...keyClaims("write", operation.key)];
    case "rename":
      return [...keyClaims("write", operation.key), ...keyClaims("write", operation.to)];
    case "acquireLock":
    case "releaseLock":
      return lockClaims("write", operation.name);
    case "revokeLease":
      return leaseClaims("write", operation.lease, shard);
    case "putWithLease":
      return claimsOfStep(operation, shard);
    default:
      return "key" in operation ? keyClaims("write", operation.key) : [];
  }
}

/** Returns the claims of a query. */
export function claimsOfQuery(query: KvQuery, isStale: boolean, shard = 0): Claim[] {
  switch (query.kind) {
    case "get":
    case "ttl":
      // A stale read must not wait for a read that needs a leader.
      return keyClaims(isStale ? "read" : "get", query.key);
    case "getMany":
      return query.keys.flatMap(({ key }) => keyClaims("read", key));
    case "range":
    case "rangeWithTtls":
    case "count":
      return rangeClaims("scan", query);
    case "list":
    case "sizes":
      return rangeClaims("scan", { prefix: query.prefix });
    case "records":
      return rangeClaims("scan", { prefix: query.key });
    case "acrossShards":
      return query.queries.flatMap((one) => claimsOfQuery(one, isStale));
    case "lock":
      return lockClaims("read", query.name);
    case "lease":
      return leaseClaims("read", query.lease, shard);
    default:
      return [];
  }
}

function claimsOfTransaction({ comparisons, then, else: otherwise }: Branches<Step>, shard: number): Claim[] {
  const claims: Claim[] = [];
  for (const step of then) claims.push(...claimsOfStep(step, shard));
  for (const step of otherwise) claims.push(...claimsOfStep(step, shard));
  for (const it of comparisons) {
    if (it.kind === "lock") claims.push(...lockClaims("read", it.lock));
    else if (it.kind === "records" && it.to !== it.from) claims.push(...rangeClaims("read", { prefix: it.key }));
    else claims.push(...keyClaims("read", it.key));
  }
  return claims.length > maxRangeClaims ? withFewRanges(claims) : claims;
}

/** Each write is compared with every range of a command. So many ranges, which only read, become one that covers them all. */
function withFewRanges(claims: Claim[]): Claim[] {
  const ranges = claims.filter(({ kind }) => kind === "range");
  if (ranges.length <= maxRangeClaims) return claims;
  const from = ranges.map(({ key }) => key).sort()[0] as string;
  // Undefined, which means no end, sorts last.
  const until = ranges.map(({ until }) => until).sort().at(-1);
  return [...claims.filter(({ kind }) => kind !== "range"), new Claim("read", "range", from, until)];
}

function claimsOfStep(step: Step, shard: number): Claim[] {
  if (step.kind === "range") return rangeClaims("read", step);
  const claims = keyClaims(step.kind === "get" ? "read" : "write", step.key);
  return step.kind === "putWithLease" ? [...claims, ...leaseClaims("read", step.lease, shard)] : claims;
}

/** Returns the claim on a key. Here and below, an invalid argument has none: its call fails when it is encoded. */
export function keyClaims(access: Access, key: string): Claim[] {
  return typeof key === "string" ? [new Claim(access, "key", key)] : [];
}

/** The keys that a range, a count or one of their pages selects. */
export type Selected = Partial<KeySelection> & { readonly cursor?: string | null; readonly reverse?: boolean };

/** Returns the claim on a range, from its cursor onwards. */
export function rangeClaims(access: Access, selected: Selected): Claim[] {
  const { prefix = "", from = "", to = null, cursor = null, reverse } = selected;
  if (![prefix, from, to ?? "", cursor ?? ""].every((bound) => typeof bound === "string")) return [];
  let [start, end] = boundsOf({ prefix, from, to });
  if (cursor && reverse && (end === undefined || cursor < end)) end = cursor;
  if (cursor && !reverse && cursor >= start) start = `${cursor}\0`;
  return [new Claim(access, "range", start, end)];
}

function lockClaims(access: Access, name: string): Claim[] {
  return typeof name === "string" ? [new Claim(access, "name", `lock ${name}`)] : [];
}

function leaseClaims(access: Access, lease: number, shard: number): Claim[] {
  return typeof lease === "number" ? [new Claim(access, "name", `lease ${shard} ${lease}`)] : [];
}
