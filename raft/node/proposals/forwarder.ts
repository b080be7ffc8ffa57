/**
 * The follower's half of `forward: true`; `forward_receiver.ts` is the leader's. The follower sends its queued commands
 * to the leader, which answers each with its slot or a refusal. The caller then waits for this node to apply that slot,
 * by the rules of `pending/commands.ts`, so no result crosses the network.
 *
 *     follower                          leader
 *        │ ── Forward (poll) ─────────────> │   once per term
 *        │ <───────── ForwardReply (stream) │
 *        │ ── Forward (commands) ─────────> │   appends
 *        │ <────────── ForwardReply (slots) │
 *        │ <───────────────── AppendEntries │
 *
 * - **Only to a leader that has granted a stream.** A leader without the option skips the polls. Commands are then
 *   refused as `notLeader`, without having left.
 * - **At most once.** A command is sent again only after the leader has refused it as `notLeader`. If a command or its
 *   answer is lost, the outcome is unknown. Polls reveal such a loss without waiting for the timeout.
 * - **In order.** The leader appends a stream's commands in order, and none after a `notLeader`. When a stream ends, no
 *   command leaves the queue until those in transit are answered or given up. The refused ones then go first.
 * - **No results are kept.** An answer travels ahead of its entry, on the same connection. If the entry is applied first
 *   all the same, because another leader has sent it, the outcome is unknown.
 *
 * @module
 */
import type { NodeId, Term } from "../../core/types.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { countWork } from "../../common/hooks/work.ts";
import type { Random } from "../../common/ports/clock.ts";
import type { ForwardAnswer, ForwardedCommand, ForwardReply } from "../../wire/forward_messages.ts";
import type { Backpressure } from "./backpressure.ts";
import type { AnySubmitted, Queued } from "../pending/commands.ts";
import type { ForwardContext } from "../contracts/context.ts";
import type { UnknownReason } from "../pending/errors.ts";
import { electionTimeoutMs } from "../contracts/timing.ts";

const thresholds = defineThresholds("forward", {
  /** A message takes no further command beyond this size. With one more of 3 MiB, it still fits into a frame. */
  messageBytes: { normal: 256 * 1024, tiny: 1 },
  /** No command is sent while this many commands, or this many of their bytes, are unanswered. */
  windowCommands: { normal: 16_384, tiny: 2 },
  windowBytes: { normal: 8 * 1024 * 1024, tiny: 64 },
});

/** While the follower waits for a stream or an answer, it polls after this many milliseconds without a message. */
const pollMs = 100;

/** Commands wait for a stream for this many milliseconds of polls, or for two election timeouts if longer. */
const minGrantMs = 1_000;

/** The longest timeout that is sent, in milliseconds (35 years), because the format has no infinity. */
const maxTimeoutMs = 2 ** 40;

/** Passes the commands of a follower to its leader. */
export class Forwarder {
  readonly #node: ForwardContext;
  readonly #backpressure: Backpressure;
  readonly #run: number;
  /** The newest stream of `#term`, or 0, and whether it takes commands. */
  #term: Term = 0;
  #stream = 0;
  #isOpen = false;
  /** When the commands of an ended stream are given up, in monotonic milliseconds; null once none is in transit. */
  #drainEndMs: number | null = null;
  /** The commands in transit, by ascending sequence number. All were sent on the same stream. */
  readonly #sent = new Map<number, AnySubmitted>();
  #sentBytes = 0;
  /** The numbers of those that were refused as `notLeader`. */
  readonly #returned = new Set<number>();
  #nextSequence = 1;
  #lastMessageMs = -Infinity;
  /** Number of polls that have asked for a stream since the last one ended. */
  #unansweredPolls = 0;
  /** When the first of those was sent, in monotonic milliseconds. */
  #askedMs = 0;
  /** How long the last grant took, which estimates how long an answer takes. */
  #roundTripMs = 0;

  constructor(node: ForwardContext, backpressure: Backpressure, random: Random) {
    this.#node = node;
    this.#backpressure = backpressure;
    this.#run = Math.floor(random.next() * 2 ** 53);
  }

  /** Whether queued commands must not go to this node's own log now. During a transfer, they wait for the new leader. */
  get holdsQueue(): boolean {
    const { raft } = this.#node;
    return raft.role !== "leader" || raft.isTransferring || this.#drainEndMs !== null;
  }

  /** Sends what can be sent. Called in each turn. */
  step(): void {
    const { raft, host, channel, commands } = this.#node;
    if (raft.currentTerm !== this.#term) this.#enterTerm(raft.currentTerm);
    if (this.#drainEndMs !== null) this.#drain(this.#drainEndMs);
    const leader = host.activeLeader;
    if (leader === null || raft.role === "leader") return;
    // A command that is sent without a connection would be dropped, and have an unknown outcome.
    const canSend = this.#isOpen && this.#drainEndMs === null && channel.isConnected(leader);
    if (canSend && commands.hasWaiting) this.#sendQueued(leader);
    if (!this.#isOpen || this.#sent.size > 0) this.#poll(leader);
    if (this.#isIgnored) commands.refuseWaiting("notLeader", () => true);
  }

  /** Fails the commands whose timeout has expired. */
  tick(nowMs: number): void {
    const { commands, host } = this.#node;
    const isExpired = ({ deadlineMs = Infinity }: Queued): boolean => deadlineMs <= nowMs;
    for (const [sequence, command] of this.#sent) {
      if (isExpired(command)) this.#fail(sequence, "timeout");
    }
    if (!this.holdsQueue) return;
    this.#refuseProposals();
    commands.cancelWaiting(host.activeLeader === null ? "notLeader" : "timeout", isExpired);
  }

  /** Handles a reply, which may be late or repeated. */
  receive({ run, term, stream, settledBelow, answers }: ForwardReply): void {
    if (run !== this.#run) return;
    countWork(answers.length);
    for (const answer of answers) this.#answered(answer);
    if (term !== this.#term) return;
    if (stream > this.#stream) {
      this.#endStream();
      this.#stream = stream;
      this.#isOpen = true;
      this.#roundTripMs = Math.min(minGrantMs, this.#node.clock.monotonicMs() - this.#askedMs);
    } else if (stream === this.#stream) {
      this.#giveUpBelow(settledBelow);
    }
  }

  /** Completes the commands in transit, because the node has stopped. */
  abandon(): void {
    for (const sequence of this.#sent.keys()) this.#fail(sequence, "stopped");
  }

  // Streams.

  /** Whether the leader has ignored so many polls that it probably takes no commands. Polling goes on. */
  get #isIgnored(): boolean {
    return this.#unansweredPolls * pollMs > Math.max(minGrantMs, 2 * electionTimeoutMs(this.#node.timing));
  }

  #enterTerm(term: Term): void {
    this.#endStream();
    this.#term = term;
    this.#stream = 0;
    this.#lastMessageMs = -Infinity;
    this.#refuseProposals();
  }

  #endStream(): void {
    const { clock, timing } = this.#node;
    this.#isOpen = false;
    this.#unansweredPolls = 0;
    this.#drainEndMs ??= clock.monotonicMs() + this.#roundTripMs + electionTimeoutMs(timing);
  }

  /** Waits for the last answers of a stream, and then queues the refused commands again. */
  #drain(endMs: number): void {
    const { clock, commands } = this.#node;
    if (clock.monotonicMs() >= endMs) this.#giveUpBelow(Infinity);
    if (this.#sent.size > this.#returned.size) return;
    commands.requeue([...this.#sent.keys()].flatMap((sequence) => this.#take(sequence) ?? []));
    this.#drainEndMs = null;
  }

  /** Only a leader can serve `RaftNode.propose`, and the commands that other members have forwarded. */
  #refuseProposals(): void {
    const { raft, commands } = this.#node;
    if (raft.role !== "leader") commands.refuseWaiting("notLeader", (command) => "onProposed" in command);
  }

  // Sending.

  #sendQueued(leader: NodeId): void {
    const nowMs = this.#node.clock.monotonicMs();
    let batch: ForwardedCommand[] = [];
    let batchBytes = 0;
    this.#node.commands.forward((command) => {
      if (!this.#admits(command, nowMs)) return false;
      if (batchBytes >= thresholds.messageBytes) {
        this.#send(leader, batch, nowMs);
        batch = [];
        batchBytes = 0;
      }
      const { encoded: data, deadlineMs } = command;
      this.#sent.set(this.#nextSequence++, command);
      this.#sentBytes += data.length;
      batch.push({ timeoutMs: wholeMs(deadlineMs - nowMs), data });
      batchBytes += data.length;
      return true;
    });
    if (batch.length > 0) this.#send(leader, batch, nowMs);
  }

  #admits(command: AnySubmitted, nowMs: number): boolean {
    const isWindowFull = this.#sent.size >= thresholds.windowCommands || this.#sentBytes >= thresholds.windowBytes;
    if (!isWindowFull) return this.#backpressure.admits(command, nowMs, "follower");
    this.#backpressure.hold();
    return false;
  }

  #poll(leader: NodeId): void {
    const nowMs = this.#node.clock.monotonicMs();
    if (nowMs - this.#lastMessageMs < pollMs) return;
    if (!this.#isOpen) this.#unansweredPolls++;
    if (this.#unansweredPolls === 1) this.#askedMs = nowMs;
    this.#send(leader, [], nowMs);
  }

  /** Sends the commands with the latest sequence numbers. */
  #send(to: NodeId, commands: readonly ForwardedCommand[], nowMs: number): void {
    const { id: from, channel } = this.#node;
    const stream = this.#isOpen ? this.#stream : 0;
    const first = this.#nextSequence - commands.length;
    this.#lastMessageMs = nowMs;
    countWork(1 + commands.length);
    channel.send({ type: "Forward", from, to, term: this.#term, run: this.#run, stream, first, commands });
  }

  // Outcomes.

  #answered(answer: ForwardAnswer): void {
    const { commands, host } = this.#node;
    const command = this.#sent.get(answer.sequence);
    if (command === undefined) return;
    if (answer.kind === "refused" && answer.reason === "notLeader") {
      this.#returned.add(answer.sequence);
      // If the command's stream has ended already, the open stream is a newer one.
      if (this.#drainEndMs === null) this.#endStream();
      return;
    }
    this.#take(answer.sequence);
    if (answer.kind === "accepted") commands.placed(command, answer.entry);
    else commands.failed(command, { kind: "notDone", reason: answer.reason, leader: host.activeLeader });
  }

  /** Stops waiting for the answers to commands with a sequence number below `end`. */
  #giveUpBelow(end: number): void {
    for (const sequence of this.#sent.keys()) {
      if (sequence >= end) return;
      if (!this.#returned.has(sequence)) this.#fail(sequence, "noQuorum");
    }
  }

  #fail(sequence: number, reason: UnknownReason): void {
    const { commands, host } = this.#node;
    const isReturned = this.#returned.has(sequence);
    const command = this.#take(sequence);
    if (command === undefined) return;
    if (isReturned) commands.failed(command, { kind: "notDone", reason: "notLeader", leader: host.activeLeader });
    else commands.failed(command, { kind: "unknown", reason });
  }

  #take(sequence: number): AnySubmitted | undefined {
    const command = this.#sent.get(sequence);
    this.#sent.delete(sequence);
    this.#returned.delete(sequence);
    this.#sentBytes -= command?.encoded.length ?? 0;
    return command;
  }
}

/** Returns a remaining time as it is sent. */
function wholeMs(remainingMs: number): number {
  return remainingMs < maxTimeoutMs ? Math.max(0, Math.ceil(remainingMs)) : maxTimeoutMs;
}
