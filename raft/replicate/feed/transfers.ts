/**
 * Sends the whole state to `connect()` clients, in chunks. A *transfer* serves the chunks of one point-in-time (frozen)
 * copy of the state.
 *
 * - A state's *id* is the id of the log entry that produced the state, so it is the same on all nodes. A transfer is
 *   identified by the id of its state, or by a random number if the state has no id (id 0). So a client that switches
 *   nodes during a transfer can never get chunks of a different state.
 * - A transfer starts from the current state, so loading the state is a linearizable read.
 * - All clients that load the same state share a transfer. The transfer holds the frozen state and the position of each
 *   chunk, but not the chunks themselves.
 * - The number of transfers is bounded. A new transfer never evicts a transfer that is in use. Instead, the new client
 *   is refused and retries.
 * - A transfer keeps the values that are overwritten meanwhile. It is dropped once they no longer fit beside the state,
 *   and its clients start again.
 * - A chunk exceeds `chunkBytes` by at most one slice of the encoded state (see `replicate/state/state.ts`), whatever the size of the
 *   state.
 *
 * @module
 */
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { crc32 } from "../../common/encoding/checksums.ts";
import type { Clock, Random } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { StateChunk } from "./feed_protocol.ts";
import { firstSlice, type FrozenState, type SlicePosition } from "../state/slices.ts";

const thresholds = defineThresholds("transfers", {
  /** Target size of a chunk, in bytes. */
  chunkBytes: { normal: 512 * 1024, tiny: 256 },
  /** Maximum number of frozen states. */
  maxTransfers: { normal: 8, tiny: 1 },
  /**
   * Idle time, in milliseconds, after which a transfer can be evicted. If abandoned transfers use up the capacity, new
   * clients are refused for this long. The time is shorter than the default call timeout, so those clients can still
   * succeed before their reads time out.
   */
  idleMs: { normal: 8_000, tiny: 500 },
  /** Idle time, in milliseconds, after which a transfer is dropped. */
  expiryMs: { normal: 60_000, tiny: 2_000 },
});

/** A state that clients can download. */
export interface DownloadedState {
  readonly state: FrozenState;
  /** Returns whether its old values no longer fit in memory beside the current state. */
  readonly keepsTooMuch: () => boolean;
}

interface Transfer extends DownloadedState {
  readonly id: number;
  /** For each chunk that can be requested: its start position, and the checksum of all earlier chunks. */
  readonly chunks: { readonly from: SlicePosition; readonly checksum: number }[];
  /**
   * The number of clients that have started but not finished loading. This is an estimate, because clients may retry
   * requests or give up.
   */
  clients: number;
  /** The time of the last request, in monotonic milliseconds. */
  usedMs: number;
}

/** The transfers of one node. */
export class Transfers {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #freeze: () => DownloadedState | null;
  readonly #transfers = new Map<number, Transfer>();
  /** The id of the current state. */
  #id = 0;
  /**
   * The key of the current state's transfer in {@link #transfers}. If the state has no id, this is 0 until
   * {@link start} picks a random key.
   */
  #current = 0;

  /** `freeze` returns the current state, or null if the state is not initialized yet. */
  constructor(clock: Clock, random: Random, freeze: () => DownloadedState | null) {
    this.#clock = clock;
    this.#random = random;
    this.#freeze = freeze;
  }

  /** Called when the state has changed. Drops the transfers that have expired, or keep too many old values. */
  advance(id: number): void {
    this.#id = id;
    this.#current = id;
    for (const [address, { usedMs, keepsTooMuch }] of this.#transfers) {
      const isExpired = this.#clock.monotonicMs() - usedMs > thresholds.expiryMs;
      if (isExpired || keepsTooMuch()) this.#transfers.delete(address);
    }
  }

  /** Returns the first chunk of the current state; null if there is no state, or no capacity for another transfer. */
  start(): StateChunk | null {
    this.#current ||= 1 + Math.floor(this.#random.next() * 2 ** 52);
    const address = this.#current;
    let transfer = this.#transfers.get(address);
    if (transfer === undefined) {
      const frozen = this.#makeSpace() ? this.#freeze() : null;
      if (frozen === null) return null;
      transfer = { ...frozen, id: this.#id, chunks: [{ from: firstSlice, checksum: 0 }], clients: 0, usedMs: 0 };
      this.#transfers.set(address, transfer);
    }
    transfer.clients++;
    return this.chunk(address, 0);
  }

  /** Returns a chunk. Returns null if this node has no such transfer, or has not yet sent the preceding chunk. */
  chunk(address: number, at: number): StateChunk | null {
    const transfer = this.#transfers.get(address);
    const begin = transfer?.chunks[at];
    if (transfer === undefined || begin === undefined) return null;
    transfer.usedMs = this.#clock.monotonicMs();
    const writer = new CborWriter();
    let from: SlicePosition | null = null;
    for (const [slice, next] of transfer.state.slices(begin.from)) {
      writer.raw(slice);
      from = next;
      if (writer.length >= thresholds.chunkBytes) break;
    }
    const bytes = writer.finish();
    const checksum = crc32(bytes, begin.checksum);
    const isLast = from === null;
    // A finished transfer is kept until its space is needed, because the reply with the last chunk may be lost, and the
    // client then requests that chunk again.
    if (from === null) transfer.clients = Math.max(0, transfer.clients - 1);
    else transfer.chunks[at + 1] = { from, checksum };
    return { kind: "chunk", id: transfer.id, transfer: address, at, isLast, checksum: isLast ? checksum : null, bytes };
  }

  /** Returns whether another transfer fits. If necessary, first drops a finished or idle transfer. */
  #makeSpace(): boolean {
    if (this.#transfers.size < thresholds.maxTransfers) return true;
    for (const [address, transfer] of this.#transfers) {
      if (this.#isUnused(transfer)) return this.#transfers.delete(address);
    }
    return false;
  }

  /** Drops all finished and idle transfers, and those that keep too many old values. */
  dropDispensable(): void {
    for (const [address, transfer] of this.#transfers) {
      if (this.#isUnused(transfer) || transfer.keepsTooMuch()) this.#transfers.delete(address);
    }
  }

  #isUnused({ clients, usedMs }: Transfer): boolean {
    return clients === 0 || this.#clock.monotonicMs() - usedMs > thresholds.idleMs;
  }
}
