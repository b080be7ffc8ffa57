/**
 * One call of a `MembersClient`, across its attempts. Every change is sent here, so the call knows its outcome.
 *
 * @module
 */
import { sleep } from "../../common/ports/clock.ts";
import { messageOf } from "../../common/errors/errors.ts";
import { AddressError } from "../../common/ports/network.ts";
import { forbidden, type MemberReply, type MemberRequest, type NodeClient } from "../shared/protocol.ts";
import type { Route } from "../shared/server_survey.ts";
import { MembersError } from "./error.ts";
import type { LeaderDialler } from "./leader_dialler.ts";

/** Default of `MembersClientOptions.timeoutMs`. */
const defaultTimeoutMs = 60_000;
/** Polling interval while a change is in progress, in milliseconds. */
const pollMs = 50;

/** A call to the leader. */
export class MembersCall {
  /** In milliseconds. */
  readonly timeoutMs: number;
  readonly #dialler: LeaderDialler;
  readonly #action: string;
  #mayHaveStarted = false;
  /** The voter that has relayed the last attempt. Each call begins with the direct route again. */
  #relay: Route | undefined;

  /** `action` follows "Cannot" in the call's errors. */
  constructor(dialler: LeaderDialler, action: string) {
    this.timeoutMs = dialler.options.timeoutMs ?? defaultTimeoutMs;
    this.#dialler = dialler;
    this.#action = action;
  }

  /** Whether a leader has accepted the change, or has not answered a request for it. */
  get mayHaveStarted(): boolean {
    return this.#mayHaveStarted;
  }

  /** Finds the leader and calls `act`, until that returns a result, throws a {@link MembersError}, or time is up. */
  async atLeader<Result>(act: (leader: NodeClient) => Promise<Result | null>): Promise<Result> {
    const { clock, signal, onWaiting } = this.#dialler.options;
    const deadlineMs = clock.monotonicMs() + this.timeoutMs;
    for (;;) {
      let problem = "the change is still in progress";
      try {
        const result = await this.#attempt(act);
        if (result !== null) return result;
      } catch (error) {
        if (error instanceof MembersError) throw error;
        signal?.throwIfAborted();
        if (error instanceof AddressError && !this.#mayHaveStarted) throw this.failure(error.message);
        problem = messageOf(error);
        onWaiting?.(problem);
      }
      if (clock.monotonicMs() >= deadlineMs) throw this.failure(problem, ` within ${this.timeoutMs / 1000} s`);
      await sleep(clock, pollMs, signal);
    }
  }

  /** Requests the change, unless the call was aborted. */
  async send(leader: NodeClient, request: MemberRequest): Promise<MemberReply> {
    this.#dialler.options.signal?.throwIfAborted();
    const mayHaveStartedBefore = this.#mayHaveStarted;
    this.#mayHaveStarted = true;
    const answer = await leader.request(request);
    // A refusal says nothing about earlier attempts: a later leader may still commit what a former one has appended.
    if (answer.kind !== "done") this.#mayHaveStarted = mayHaveStartedBefore;
    return answer;
  }

  /** Returns an error that ends the call. */
  failure(problem: string, limit = ""): MembersError {
    const outcome = this.#mayHaveStarted ? "unknown" : "notDone";
    return new MembersError(`Cannot ${this.#action}${limit}: ${problem}`, outcome);
  }

  /** Returns the error for a request that was not accepted. It ends the call only if retrying cannot help. */
  refusal(answer: MemberReply): Error {
    if (answer.kind === "refused" && answer.leader === "") {
      const error = this.failure(answer.reason);
      // The shell recognizes a refused token by this property, which a `CallError` has too.
      return answer.round === forbidden ? Object.assign(error, { reason: "forbidden" }) : error;
    }
    return new Error("reason" in answer ? answer.reason : `it replied "${answer.kind}"`);
  }

  /** Not inlined: in a loop, esbuild's translation of `using` would throw one attempt's error again in all later ones. */
  async #attempt<Result>(act: (leader: NodeClient) => Promise<Result>): Promise<Result> {
    const relay = this.#relay;
    this.#relay = undefined;
    const { node, address, asksForRelay } = await this.#dialler.leader(relay);
    using leader = node;
    if (asksForRelay) this.#relay = { address, asksForRelay };
    return await act(leader);
  }
}
