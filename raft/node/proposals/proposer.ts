/**
 * Appends entries to the leader's log: gives them their timestamps, and keeps commands within the log quota.
 *
 * @module
 */
import type { Timer } from "../../common/ports/clock.ts";
import type { Membership } from "../../core/configuration.ts";
import type { ProposalOutcome, RaftEvent } from "../../core/message.ts";
import type { CommandFlow } from "./command_flow.ts";
import type { NodeCommands } from "../pending/commands.ts";
import type { NodeContext } from "../contracts/context.ts";
import { type Timestamp, Timestamps } from "./timestamps.ts";

/** Retry delay, in milliseconds, for commands that exceeded the log quota (the limit on the log's growth). */
const paceMs = 5;

/** Passes one node's commands and membership changes to the core. */
export class Proposer {
  readonly #node: NodeContext;
  readonly #commands: NodeCommands;
  readonly #flow: CommandFlow | null;
  readonly #maxBytes: number;
  readonly #timestamps: Timestamps;
  /** Runs a turn to retry commands that exceeded the log quota. */
  #retry: Timer | null = null;

  constructor(node: NodeContext, commands: NodeCommands, flow: CommandFlow | null, maxBytes = Infinity) {
    this.#node = node;
    this.#commands = commands;
    this.#flow = flow;
    this.#maxBytes = maxBytes;
    this.#timestamps = new Timestamps(node.clock);
  }

  /** Whether this node leads, but may not create timestamps yet; see `MembersPort.isClockChecked`. */
  get awaitsClockCheck(): boolean {
    return this.#node.raft.role === "leader" && this.#node.members?.isClockChecked === false;
  }

  /** Whether a command exceeds `maxProposalBytes`. */
  isTooLarge(command: Uint8Array): boolean {
    return command.length > this.#maxBytes;
  }

  /** See {@link Timestamps.observe}. */
  observe(event: RaftEvent): void {
    this.#timestamps.observe(event);
  }

  /** Proposes queued commands within the log quota. A non-leader passes all of them to the core, which refuses them. */
  proposeQueued(): void {
    if (!this.#commands.hasWaiting || this.#flow?.holdsQueue) return;
    if (this.awaitsClockCheck) return this.#retryLater();
    const { raft, logQuota } = this.#node;
    const { role, log } = raft;
    const quota = role === "leader" ? logQuota : undefined;
    let { clusterTimeMs, elapsedMs } = this.#nextTimestamp();
    const admits = role === "leader" ? this.#flow?.admission() : undefined;
    const propose = (command: Uint8Array): ProposalOutcome | "tooLarge" => {
      if (this.isTooLarge(command)) return "tooLarge";
      const outcome = raft.propose(command, clusterTimeMs, elapsedMs);
      if (typeof outcome === "string") return outcome;
      this.#timestamps.appended(outcome.term);
      // All commands of this turn share one timestamp, so only the first records the time since the previous entry.
      elapsedMs = undefined;
      return outcome;
    };
    const quotaBytes = quota?.bytes(log.unpersistedBytes) ?? Infinity;
    const usedBytes = this.#commands.append({ propose, admits }, clusterTimeMs, quotaBytes);
    quota?.fill(usedBytes);
    if (this.#commands.hasWaiting) this.#retryLater();
  }

  /** Starts a membership change. */
  changeConfiguration(membership: Membership): ProposalOutcome {
    const { clusterTimeMs, elapsedMs } = this.#nextTimestamp();
    const outcome = this.#node.raft.changeConfiguration(membership, clusterTimeMs, elapsedMs);
    if (typeof outcome !== "string") this.#timestamps.appended(outcome.term);
    return outcome;
  }

  /** Called when the node has stopped. */
  stop(): void {
    this.#retry?.cancel();
  }

  #nextTimestamp(): Timestamp {
    const { currentTerm, log } = this.#node.raft;
    return this.#timestamps.next(currentTerm, log.configuration.version);
  }

  #retryLater(): void {
    this.#retry ??= this.#node.clock.after(paceMs, () => {
      this.#retry = null;
      this.#node.wake();
    });
  }
}
