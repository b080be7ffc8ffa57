/**
 * Explains why a client's calls are waiting, for `onWaiting` and for timeout errors.
 *
 * @module
 */
import type { LinkState } from "./link_state.ts";
import {
  type ClientSettings,
  type ClientWaiting,
  noticeMs,
  notifyWaiting,
  type WaitingReason,
} from "../contracts/options.ts";

type Cause = Pick<ClientWaiting, "reason" | "server" | "detail">;

/** How far a wait has come. Times are in monotonic milliseconds. */
interface Wait {
  /** The attempts to find the leader. */
  readonly attempts: number;
  /** When the oldest call began. */
  readonly oldestMs: number;
  /** When a call last made progress. */
  readonly answeredMs: number;
}

/** Why the calls of one channel are waiting, as far as known. */
export class WaitReport {
  readonly #listener: Pick<ClientSettings, "onWaiting">;
  #latest: Cause;
  #lasting: Cause | null = null;
  /** When `onWaiting` was last called, in monotonic milliseconds. */
  #notifiedMs = 0;

  constructor(server: string, listener: Pick<ClientSettings, "onWaiting">) {
    this.#latest = { reason: "connecting", server, detail: "" };
    this.#listener = listener;
  }

  /** Records the result of the latest attempt. */
  set(reason: WaitingReason, server: string, detail: string): void {
    this.#latest = { reason, server, detail };
  }

  /**
   * Records a cause that explains the wait better than the failures of later attempts do: a server is waiting to join a
   * cluster, or the leader is unreachable, for example because only a follower's port is forwarded to the client.
   */
  setLasting(reason: WaitingReason, server: string, detail: string): void {
    this.#latest = { reason, server, detail };
    this.#lasting = this.#latest;
  }

  /** Forgets the lasting cause, unless it concerns another server than the given one. */
  clearLasting(server?: string): void {
    if (server === undefined || this.#lasting?.server === server) this.#lasting = null;
  }

  /** Returns what belongs in the error of a call that timed out; "" if there is nothing. */
  timeoutDetail(current: LinkState | null): string {
    const { reason, server, detail } = this.#cause;
    if (reason === "unreachable" && current?.address !== server) return detail;
    // If a server refuses to open the session, the command is never sent, and has no `Call.lastRefusal` of its own.
    return reason === "unavailable" ? `${server} says: ${detail}` : "";
  }

  /** Calls `onWaiting` about once a second, from the start of the oldest call or the last answer, whichever is later. */
  notify(current: LinkState | null, { attempts, oldestMs, answeredMs }: Wait, nowMs: number): void {
    if (nowMs - Math.max(oldestMs, answeredMs, this.#notifiedMs) < noticeMs) return;
    this.#notifiedMs = nowMs;
    const dueMs = current?.inFlight.oldest?.dueMs ?? Infinity;
    if (current !== null && nowMs - dueMs >= noticeMs / 2) this.set("noReply", current.address, "");
    notifyWaiting(this.#listener, { ...this.#cause, attempts, sinceMs: nowMs - oldestMs });
  }

  get #cause(): Cause {
    const isAboutOthers = ["noLeader", "connecting", "unreachable"].includes(this.#latest.reason);
    return isAboutOthers ? this.#lasting ?? this.#latest : this.#latest;
  }
}
