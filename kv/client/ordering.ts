/**
 * What the store's operations and queries read and write, so that a Clerk can keep the order of its calls on a key. See
 * `raft/rsm/service/client/order/call_order.ts`.
 *
 * Each operation's definition gives its `claims`, and `claimsOfQuery` gives those of the queries. Locks and leases have
 * claims of their own. Renewals and the waiters of a lock have none, and so never wait.
 *
 * @module
 */
import { type Operation, operationsByKind } from "../operations/mod.ts";
import type { Claims } from "../operations/operation.ts";
import { boundsOf, type KeySelection } from "../operations/pages.ts";
import type { KvQuery } from "../operations/queries.ts";
import { nameOfCatalog } from "../state/collections/catalog.ts";
import type { Outcome, ReadResult } from "../state/store.ts";
import { copyOfValue } from "../values.ts";
import type { CallOrder } from "../../raft/rsm/service/client/order/call_order.ts";
import { type Access, Claim } from "../../raft/rsm/service/client/order/claims.ts";
import type { Ordering } from "../../raft/rsm/service/client/order/gate.ts";

/** The read commands of one batch then keep about a megabyte in the session, which has at least four. */
const maxReadCommandLength = 16 * 1024;

/** See {@link withFewRanges}. */
const maxRangeClaims = 128;

/** Returns the rules for the client of one store or shard. */
export function orderingOf(order: CallOrder, shard: number): Ordering<Operation | KvQuery> {
  const claim = claimsIn(shard);
  return {
    order,
    claimsOf: (item, kind) =>
      kind === "commands"
        ? claimsOf(item as Operation, claim)
        : claimsOfQuery(item as KvQuery, kind === "stale", claim),
    // The caller may change an array of bytes after the call.
    sizeOfPut: (item) => isPlainPut(item) && typeof item.value === "string" ? item.value.length : null,
    canPiggyback: ({ kind }) => kind === "get",
    readCommandOf: (get): Operation => {
      const then = [get as Extract<KvQuery, { kind: "get" }>];
      return { kind: "txn", comparisons: [], then, else: [], hasFallback: false };
    },
    isSmall: (answer) => (answer as ReadResult).value.length <= maxReadCommandLength,
    answerAfter: (carrier, outcome) =>
      carrier.kind === "get" ? copyOf(outcome as ReadResult) : answerAfter(carrier as Operation, outcome as Outcome),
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

/** Several gets may piggyback on one carrier, and each caller owns its bytes. */
function copyOf({ value, version }: ReadResult): ReadResult {
  return { value: copyOfValue(value), version };
}

function isPlainPut(item: Operation | KvQuery): item is Extract<Operation, { kind: "put" | "putWithTtl" }> {
  return item.kind === "put" || item.kind === "putWithTtl";
}

/** Returns the makers of claims for one store or shard. Different shards use the same ids for their leases. */
export function claimsIn(shard: number): Claims<Claim> {
  return {
    key: keyClaims,
    range: rangeClaims,
    lock: (access, name) => typeof name === "string" ? [new Claim(access, "name", `lock ${name}`)] : [],
    lease: (access, id) => typeof id === "number" ? [new Claim(access, "name", `lease ${shard} ${id}`)] : [],
  };
}

const unsharded = claimsIn(0);

/** Returns the claims of an operation. */
export function claimsOf(operation: Operation, claim: Claims<Claim> = unsharded): Claim[] {
  const claims = operationsByKind.get(operation.kind)?.claims(operation, claim) ?? [];
  return claims.length > maxRangeClaims ? withFewRanges(claims) : claims;
}

/** Returns the claims of a query. */
export function claimsOfQuery(query: KvQuery, isStale: boolean, claim: Claims<Claim> = unsharded): Claim[] {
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
    case "find":
      return rangeClaims("scan", { prefix: query.key });
    case "acrossShards":
      return query.queries.flatMap((one) => claimsOfQuery(one, isStale));
    case "lock":
      return claim.lock("read", query.name);
    case "lease":
      return claim.lease("read", query.lease);
    case "lockGrant":
    case "leases":
    case "collections":
    case "connect":
    case "connectWatch":
    case "watch":
    case "watchWithExpiry":
    case "watchSet":
    case "watchSetWithExpiry":
      return [];
    default:
      query satisfies never;
      return [];
  }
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

/** Returns the claim on a key. As for all claims, an invalid argument has none: its call fails when it is encoded. */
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
