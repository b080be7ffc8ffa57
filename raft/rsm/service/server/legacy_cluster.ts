/**
 * Serves a cluster that began on early 0.1, at cluster version 3. That version has no speculative
 * entries: the log holds the commands themselves, and every replica executes them.
 *
 * The cluster stays at version 3 for `upgradeAfterMs` after its last member was upgraded, so that members can still be
 * rolled back to the older release.
 *
 * @module
 */
import { speculativeEntriesSince } from "../../../core/version.ts";
import type { Clock } from "../../../common/ports/clock.ts";
import { hasRun } from "./changes_entry.ts";
import { type ClientCommand, type Request, type RequestQueue, unavailable } from "./request_queue.ts";
import type { SpeculativeReplica, SpeculativeSessions } from "./speculative_sessions.ts";
import type { VersionRaiser } from "./version_raiser.ts";

/** Polling interval, in milliseconds, while the leader waits to learn that a majority has the same state as it does. */
const agreementMs = 5;

/** Maximum time, in milliseconds, that requests wait for the result of the first version check. */
const firstCheckTimeoutMs = 200;

/** What an {@link OldCluster} shares with the `SpeculativeExecutor`. */
export interface OldClusterOptions<Command, Result, Query, Answer> {
  readonly sessions: SpeculativeSessions<Command, Result, Query, Answer>;
  readonly replica: SpeculativeReplica<Command, Result, Query, Answer>;
  readonly clock: Clock;
  readonly requests: RequestQueue<Command, Result>;
  readonly versions: VersionRaiser;
  /** Makes the executor consider the waiting requests again. */
  readonly wake: () => void;
}

/** What the leader does at cluster version 3, and when it leaves that version. */
export class OldCluster<Command, Result, Query, Answer> {
  readonly #options: OldClusterOptions<Command, Result, Query, Answer>;
  /** Whether the cluster stays at version 3 for now. Null until this is known: a new cluster leaves it at once. */
  #staysOld: boolean | null = null;
  /** The last log index at which the replicas compared their states and found that they agreed. */
  #agreedIndex = 0;

  constructor(options: OldClusterOptions<Command, Result, Query, Answer>) {
    this.#options = options;
  }

  /** Tries to leave version 3. While that is refused, proposes the commands of the waiting requests. */
  proposeWaiting(): void {
    const { replica, sessions, requests } = this.#options;
    const problem = sessions.inner.unavailableReason?.(replica.node.clusterVersion) ?? null;
    if (problem !== null) return requests.refuseAll(unavailable(problem));
    this.#tryUpgrade();
    if (this.#staysOld !== true) return;
    const first = sessions.inner.firstCommand?.() ?? null;
    if (first !== null) {
      const plain = { kind: "plain", commands: [first] } as const;
      replica.submitDecoded(plain, sessions.commandCodec.encode(plain), () => {});
    }
    for (const request of requests.takeAll()) this.#proposeCommands(request);
  }

  /**
   * Whether this replica's state is known to match the state of the majority. Replicas that executed commands
   * themselves may have diverged, so the leader must not compute changes from its own state until this check passes.
   */
  isStateAgreed(): boolean {
    const { sessions: { compareAt, hasRunOldCommands }, replica, clock, wake } = this.#options;
    if (!hasRunOldCommands || this.#agreedIndex >= compareAt || replica.isAgreed(compareAt)) {
      this.#agreedIndex = compareAt;
      return true;
    }
    clock.after(agreementMs, wake);
    return false;
  }

  #tryUpgrade(): void {
    const { versions, clock, wake } = this.#options;
    const onAnswer = (isRefused: boolean): void => {
      this.#staysOld = isRefused;
      wake();
    };
    const hasStarted = versions.raiseTo(speculativeEntriesSince, onAnswer);
    if (!hasStarted) return;
    clock.after(firstCheckTimeoutMs, () => {
      if (this.#staysOld === null) onAnswer(true);
    });
  }

  /**
   * Proposes the commands themselves rather than their changes. If some replicas cannot execute one of the commands,
   * proposes only the commands before it. The client resends the remaining commands.
   */
  #proposeCommands({ position, command, entry, callback }: Request<Command, Result>): void {
    const { sessions: { inner, known, commandCodec }, replica } = this.#options;
    for (const [at, one] of command.commands.entries()) {
      if (one === null || hasRun(known, position.session, position.firstSerial + at)) continue;
      const refusal = inner.refusalOf?.(one) ?? null;
      if (refusal === null) continue;
      if (at === 0) return callback({ kind: "done", result: { kind: "results", results: [refusal] } });
      const before = { ...command, commands: command.commands.slice(0, at) } as ClientCommand<Command>;
      return replica.submitDecoded(before, commandCodec.encode(before), callback);
    }
    replica.submitDecoded(command, entry, callback);
  }
}
