/**
 * Reads the keys of a sharded store for an export, each shard as of one moment. So an export never has half of a
 * transaction, such as a job of a queue in two states or in none.
 *
 * Most shards fit into one page. A larger one is streamed from a view (`raft/wire/views.ts`), which costs a connection.
 *
 * @module
 */
import type { ShardRouter } from "./router.ts";
import { clusterNameOf, shardsWithPrefix } from "../config.ts";
import { forShard } from "../protocol.ts";
import { ClerkError } from "../../client/errors.ts";
import { selectionOf } from "../../client/options.ts";
import { expectAnswer } from "../../client/results.ts";
import type { StoreCore } from "../../client/store_core.ts";
import { maxPageKeys } from "../../limits.ts";
import { entryBatchesIn } from "../../machine/snapshot_entries.ts";
import type { SnapshotEntry } from "../../operations/answers.ts";
import type { RangeQuery } from "../../operations/pages.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { kvProtocol } from "../../protocol.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { IntendedCluster } from "../../../raft/members/shared/intended_cluster.ts";
import { FetchError, fetchView, isTransient } from "../../../raft/rsm/service/client/view_fetch.ts";
import { excerptRequest } from "../../../raft/rsm/service/protocol.ts";

/** Some keys of one shard. */
export interface ExportedBatch {
  readonly entries: readonly SnapshotEntry[];
  /** The time from which their TTLs count, by the client's wall clock. */
  readonly readAtMs: number;
}

/** How many shards are asked for their page at once. */
const concurrentPages = 16;

/** The pause before another attempt to open a view, in milliseconds. */
const retryMs = 200;

const upgradeAdvice = "; if the servers run an earlier release, upgrade them, or use balsa shards snapshot save";

/** One export. */
export class ShardsExport {
  readonly #router: ShardRouter;
  readonly #coreOf: (shard: number) => StoreCore;
  readonly #query: RangeQuery;
  readonly #signal: AbortSignal | undefined;

  constructor(router: ShardRouter, coreOf: (shard: number) => StoreCore, prefix: string, signal?: AbortSignal) {
    this.#router = router;
    this.#coreOf = coreOf;
    const page = { cursor: null, limit: maxPageKeys, reverse: false, keysOnly: false };
    this.#query = { kind: "range", ...selectionOf({ prefix }), ...page };
    this.#signal = signal;
  }

  /** Yields the keys shard by shard, sorted within each shard. */
  async *batches(): AsyncGenerator<ExportedBatch> {
    const configuration = await this.#router.latest({
      timeoutMs: this.#router.settings.timeoutMs,
      signal: this.#signal,
    });
    const remaining = [...shardsWithPrefix(configuration, this.#query.prefix)];
    while (remaining.length > 0) {
      const shards = remaining.splice(0, concurrentPages);
      const pages = await Promise.all(shards.map((shard) => this.#onlyPage(shard, maxPageKeys)));
      for (const [at, shard] of shards.entries()) {
        const page = pages[at] ?? null;
        if (page === null) yield* this.#stream(shard);
        else yield page;
      }
    }
  }

  /** Returns a shard's keys; null if they do not fit into one page. */
  #onlyPage(shard: number, limit: number): Promise<ExportedBatch | null> {
    const query = { ...this.#query, kind: "rangeWithTtls", limit } as const;
    return this.#coreOf(shard).ask(query, { signal: this.#signal }, (answer) => {
      const page = expectAnswer("rangeWithTtls", answer);
      if (page.cursor !== null) return null;
      const entries = page.entries.map(({ ttlMs, ...entry }) => ttlMs === 0 ? entry : { ...entry, ttlMs });
      return { entries, readAtMs: this.#router.settings.clock.wallMs() };
    });
  }

  async *#stream(shard: number): AsyncGenerator<ExportedBatch> {
    try {
      const chunks = await this.#openView(shard);
      const readAtMs = this.#router.settings.clock.wallMs();
      for await (const entries of entryBatchesIn(chunks, undefined, true)) yield { entries, readAtMs };
    } catch (error) {
      if (!(error instanceof FetchError)) throw error;
      const message = `Cannot read the keys of shard ${shard}: ${error.message}`;
      if (error.isForbidden) throw new ClerkError("forbidden", message, { cause: error });
      throw new ClerkError("timeout", isTransient(error) ? message : message + upgradeAdvice, { cause: error });
    }
  }

  async #openView(shard: number): Promise<AsyncIterable<Uint8Array>> {
    const { clock, timeoutMs } = this.#router.settings;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    while (true) {
      try {
        return await this.#viewAtOwner(shard);
      } catch (error) {
        if (!isTransient(error) || clock.monotonicMs() >= deadlineMs) throw error;
      }
      await sleep(clock, retryMs, this.#signal);
      // The shard may have moved. An ordinary read finds the group that serves it now.
      await this.#onlyPage(shard, 1);
    }
  }

  async #viewAtOwner(shard: number): Promise<AsyncIterable<Uint8Array>> {
    const { network, clock, token } = this.#router.settings;
    const group = this.#router.lastGroupOf(shard);
    const { servers = [], clusterId = "" } = this.#router.configuration?.known[group] ?? {};
    const { chunks } = await fetchView(servers, {
      network,
      clock,
      token,
      signal: this.#signal,
      clusterName: clusterNameOf(group),
      intended: new IntendedCluster([], { clusterId }),
      request: (view) => forShard(shard, excerptRequest<KvQuery>(view, this.#query, kvProtocol.query)),
    });
    return chunks;
  }
}
