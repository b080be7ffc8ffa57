/**
 * A node that has resumed from a spare snapshot lacks the watch history that a replay of its log would have given. Few
 * watches need it, so it is rebuilt when the first one asks. Such watches wait meanwhile, and other requests go on.
 *
 * @module
 */
import type { MachineTypes } from "../../raft/rsm/service/machine_types.ts";
import { answerShape } from "../operations/answers.ts";
import type { Operation } from "../operations/mod.ts";
import type { KvQuery } from "../operations/queries.ts";
import { isWatchQuery } from "../operations/watch_queries.ts";
import type { WatchHistory, WatchPosition } from "../state/watches.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";
import { itemReply } from "../../raft/rsm/service/replies.ts";
import type { Access } from "../../raft/rsm/service/server/access.ts";
import type { SkippedReplay } from "../../raft/rsm/service/server/serving_node.ts";
import { refusalReply } from "../../raft/wire/reply.ts";
import type { Respond } from "../../raft/wire/rpc_server.ts";

/** A waiting poll gets an empty answer after this many milliseconds, or once the rebuild ends, and asks again. */
const maxWaitMs = 500;

/** A long poll. */
interface Poll {
  readonly query: KvQuery;
  readonly access: Pick<Access<MachineTypes<Operation, unknown, KvQuery, unknown>>, "authorize">;
  readonly respond: Respond;
  /** See `RpcHandler`. */
  readonly hold: () => void;
  /** For a client that does not ask again: handles the poll after the rebuild, in place of an empty answer. */
  readonly retry?: (() => void) | undefined;
}

/** Rebuilds the earlier changes of one node, at most once. */
export class EarlierChanges {
  readonly #clock: Clock;
  /** Null once there is nothing left to rebuild. */
  #skipped: SkippedReplay | null;
  readonly #rebuild: (skipped: SkippedReplay) => Promise<void>;
  #isRebuilding = false;
  readonly #waiting = new Set<() => void>();

  /** `rebuild` calls `prepend` on the histories, and never rejects. */
  constructor(clock: Clock, skipped: SkippedReplay | null, rebuild: (skipped: SkippedReplay) => Promise<void>) {
    this.#skipped = skipped;
    this.#clock = clock;
    this.#rebuild = rebuild;
  }

  /** Takes over a poll that must wait for the rebuild, and returns whether it has. */
  tryDefer(history: WatchHistory | undefined, poll: Poll): boolean {
    const { query, access, respond, hold, retry } = poll;
    if (this.#skipped === null || !isWatchQuery(query) || !history?.needsEarlier(query.index)) return false;
    if (access.authorize("read", [query]) !== null) return false;
    if (this.#skipped.isClosed) {
      // Not "compacted": the next run has these changes.
      respond(refusalReply({ kind: "unavailable", message: "this node is stopping" }));
      return true;
    }
    history.expectEarlier();
    if (!this.#isRebuilding) this.#rebuild(this.#skipped).then(() => this.#finish());
    this.#isRebuilding = true;
    this.#waiting.add(retry ?? this.#scheduleEmptyAnswer(query, respond));
    hold();
    return true;
  }

  /** Returns the function that sends the answer early. */
  #scheduleEmptyAnswer({ index, offset }: WatchPosition, respond: Respond): () => void {
    const answer = (): void => {
      timer.cancel();
      this.#waiting.delete(answer);
      respond(itemReply({ kind: "changes", changes: [], index, offset, isAll: false }, answerShape));
    };
    const timer = this.#clock.after(maxWaitMs, answer);
    return answer;
  }

  #finish(): void {
    if (!this.#skipped?.isClosed) this.#skipped = null;
    for (const answer of this.#waiting) answer();
    this.#waiting.clear();
  }
}
