/**
 * The ids of server-sent events, `POSITION@STORE`. A position means something only in the store that has issued it, and
 * a client may come back after that store was restored or replaced. So an id also carries a checksum of the store's id.
 *
 * @module
 */
import { coreOf } from "../client/core.ts";
import type { KeyCalls } from "../client/key_calls.ts";
import { crc32 } from "../../raft/common/encoding/checksums.ts";

/** Makes the ids of one store, and recognizes them. */
export class EventIds {
  readonly #clerk: KeyCalls;
  readonly #storeId: string;
  readonly #tag: string;

  /** Takes the store that has last answered the Clerk. Call it once a watch has started. */
  constructor(clerk: KeyCalls) {
    this.#clerk = clerk;
    this.#storeId = coreOf(clerk).storeId;
    this.#tag = String(crc32(new TextEncoder().encode(this.#storeId)));
  }

  /** Whether the Clerk has moved on to a restored store, so that its watch's position no longer counts. */
  get isOutdated(): boolean {
    return coreOf(this.#clerk).storeId !== this.#storeId;
  }

  /** Returns the id of a position. */
  of(position: number | string): string {
    return `${position}@${this.#tag}`;
  }

  /** Whether this store has issued an id with this tag. */
  hasIssued(tag: string | undefined): boolean {
    return tag === this.#tag;
  }
}
