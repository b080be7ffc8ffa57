/**
 * The calls of a Clerk that have a connection of their own: for a server's status, and for a snapshot.
 *
 * @module
 */
import type { ClientCore } from "./core.ts";
import { checks } from "./checks.ts";
import { ClerkError, type ClerkErrorCode } from "./errors.ts";
import { rangeClaims } from "./ordering.ts";
import {
  type CallOptions,
  checkedTimeout,
  type ClerkOptions,
  type CountOptions,
  selectionOf,
  type SnapshotOptions,
} from "./options.ts";
import type { SnapshotEntry } from "../operations/answers.ts";
import type { KvQuery } from "../operations/queries.ts";
import { kvProtocol, type KvStatus, kvStatusOf } from "../protocol.ts";
import { entryBatchesIn } from "../machine/snapshot_entries.ts";
import { slowLookupMs } from "../../raft/common/platform/resolver.ts";
import { excerptRequest } from "../../raft/rsm/service/protocol.ts";
import { askStatus } from "../../raft/server/status.ts";
import { FetchError, FetchReplacedError, fetchViewWithin } from "../../raft/rsm/service/client/view_fetch.ts";
import type { BodyWriter } from "../../raft/wire/rpc.ts";
import { isWrongAddress } from "../../raft/wire/rpc_client.ts";
import { anyOf } from "../../raft/common/async/signals.ts";
import type { IntendedCluster } from "../../raft/members/shared/intended_cluster.ts";

type Settings =
  & Pick<ClerkOptions, "token">
  & Required<Pick<ClerkOptions, "clusterName" | "timeoutMs" | "attemptTimeoutMs" | "network" | "clock">>;

/** What the Clerk's other calls have learned about the cluster. */
interface KnownCluster {
  /** The addresses that the Clerk was given, followed by those of other members that the cluster has reported. */
  readonly servers: readonly string[];
  readonly intendedCluster: IntendedCluster;
}

interface KeyCounter {
  count(options: CountOptions): Promise<number>;
}

/** See the module comment. */
export class SeparateCalls {
  readonly #core: ClientCore;
  readonly #service: KnownCluster;
  readonly #settings: Settings;
  readonly #closing = new AbortController();
  /** The number of calls that wait for a status, or for a snapshot's next entry. */
  #pendingCount = 0;

  constructor(core: ClientCore, service: KnownCluster, settings: Settings) {
    this.#core = core;
    this.#service = service;
    this.#settings = settings;
  }

  get hasPending(): boolean {
    return this.#pendingCount > 0;
  }

  /** Like `Clerk.snapshot`, but yields arrays, which saves several promises for each key. */
  async *snapshot(client: KeyCounter, options: SnapshotOptions, ended: AbortSignal): AsyncGenerator<SnapshotEntry[]> {
    checks.snapshot.assert("snapshot()", options);
    const { prefix = "", ttls, onOpenKvEntry, signal } = options;
    const { network, clock, clusterName, token } = this.#settings;
    const stop = anyOf(ended, signal, this.#closing.signal);
    const limits = { signal: stop, clusterName, token };
    const query = {
      kind: "range",
      ...selectionOf({ prefix }),
      cursor: null,
      limit: 1,
      reverse: false,
      keysOnly: false,
    } as const;
    const excerpt = (view: number): BodyWriter => excerptRequest<KvQuery>(view, query, kvProtocol.query);
    // The view is fetched on a connection of its own. A count waits for this Clerk's earlier writes.
    if (!this.#core.order.isClear(rangeClaims("scan", { prefix }))) {
      await client.count({ prefix, signal: stop });
    }
    this.#pendingCount++;
    try {
      const { chunks } = await fetchViewWithin(this.#settings.timeoutMs, () => this.#service.servers, {
        ...limits,
        intended: this.#service.intendedCluster,
        network,
        clock,
        ownNode: this.#core.lifetime.server,
        request: excerpt,
      });
      for await (const entries of entryBatchesIn(chunks, onOpenKvEntry, ttls)) {
        // The consumer may never ask for the next entry.
        this.#pendingCount--;
        try {
          yield entries;
        } finally {
          this.#pendingCount++;
        }
      }
    } catch (error) {
      throw this.#failure("read all keys", error, signal);
    } finally {
      this.#pendingCount--;
    }
  }

  /** See `Clerk.status`. */
  async status(address: string, options: CallOptions): Promise<KvStatus> {
    const { network, clock, clusterName, attemptTimeoutMs } = this.#settings;
    const { timeoutMs = Math.min(this.#settings.timeoutMs, attemptTimeoutMs), signal } = options;
    const lookupTimeoutMs = options.timeoutMs === undefined
      ? Math.min(this.#settings.timeoutMs, slowLookupMs)
      : undefined;
    const timing = { timeoutMs: checkedTimeout(timeoutMs), lookupTimeoutMs };
    const ask = { network, clock, clusterName, cluster: null, ...timing };
    this.#pendingCount++;
    try {
      return kvStatusOf(await askStatus(address, { ...ask, signal: anyOf(this.#closing.signal, signal) }));
    } catch (error) {
      throw this.#failure(`get the status of ${address}`, error, signal);
    } finally {
      this.#pendingCount--;
    }
  }

  /** Cancels all calls. */
  close(): void {
    this.#closing.abort(new Error("the Clerk was closed"));
  }

  #failure(attempt: string, error: unknown, signal: AbortSignal | undefined): ClerkError {
    const text = error instanceof Error ? error.message : String(error);
    return new ClerkError(this.#codeOf(error, signal), `Cannot ${attempt}: ${text}`, { cause: error });
  }

  #codeOf(error: unknown, signal: AbortSignal | undefined): ClerkErrorCode {
    if (this.#closing.signal.aborted) return "closed";
    if (signal?.aborted) return "aborted";
    if (isWrongAddress(error)) return "invalid";
    if (error instanceof FetchReplacedError) return "replaced";
    return error instanceof FetchError && error.isForbidden ? "forbidden" : "timeout";
  }
}
