/**
 * The leader's half of `forward: true`; see `forwarder.ts`. Forwarded commands join the leader's own queue, so the same
 * limits and backpressure apply to them.
 *
 * **Each command is considered at most once**, so a refusal is as final as a slot. A command names a term, a stream and
 * its sequence number. Only one process ever leads a term, that process never reuses a stream's number, and a stream
 * only takes sequence numbers above those that it has seen. Any other command gets no answer, not even a refusal: it
 * may be a copy of one that was appended before a restart.
 *
 * @module
 */
import { membersOf } from "../../core/configuration.ts";
import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import { countWork } from "../../common/hooks/work.ts";
import type { Forward, ForwardAnswer } from "../../wire/forward_messages.ts";
import type { ProposeOutcome } from "../pending/commands.ts";
import type { ForwardContext } from "../contracts/context.ts";

/** The commands of one process in one term. */
interface Stream {
  readonly member: NodeId;
  readonly run: number;
  readonly term: Term;
  readonly number: number;
  /** The lowest sequence number that the stream still takes. */
  next: number;
  /** Set at the first `notLeader`. The sender will send that command again, so no later one may overtake it. */
  isClosed: boolean;
  /** The sequence numbers of the commands in the queue, ascending. */
  readonly queued: Set<number>;
  /** The answers for the next reply. */
  answers: ForwardAnswer[];
  /** The index of the last appended command. */
  lastIndex: LogIndex;
  /** The commit index that was last announced to the member. */
  announcedIndex: LogIndex;
}

/** Receives the commands of the other members. */
export class ForwardReceiver {
  readonly #node: ForwardContext;
  /** The newest stream of each member. It outlives the leadership, so that late commands can be refused. */
  readonly #streams = new Map<NodeId, Stream>();
  /** The streams that are due a reply. */
  readonly #due = new Set<Stream>();
  #lastNumber = 0;

  constructor(node: ForwardContext) {
    this.#node = node;
  }

  /** Handles a message, which may be late or repeated. */
  receive(message: Forward): void {
    const stream = this.#streamOf(message) ?? this.#grant(message);
    if (stream === null) return;
    this.#due.add(stream);
    const { first, commands } = message;
    if (message.stream !== stream.number || first < stream.next) return;
    stream.next = first + commands.length;
    if (!this.#serves(message) && commands.length > 0) stream.isClosed = true;
    countWork(commands.length);
    const startedMs = this.#node.clock.monotonicMs();
    for (const [offset, { data, timeoutMs }] of commands.entries()) {
      const onProposed = (outcome: ProposeOutcome): void => this.#answer(stream, first + offset, outcome);
      stream.queued.add(first + offset);
      if (stream.isClosed) onProposed({ kind: "refused", reason: "notLeader", leader: null });
      else this.#node.commands.add({ encoded: data, startedMs, deadlineMs: startedMs + timeoutMs, onProposed });
    }
  }

  /** Sends the replies. Called in each turn, after commands were appended and before their entries are sent. */
  flush(): void {
    for (const stream of this.#due) {
      this.#due.delete(stream);
      this.#reply(stream);
    }
    for (const stream of this.#streams.values()) this.#announceCommit(stream);
  }

  /** Returns the sender's stream, or null if it needs a new one. */
  #streamOf(message: Forward): Stream | null {
    const stream = this.#streams.get(message.from);
    if (stream?.run !== message.run || stream.term !== message.term) return null;
    return stream.isClosed && message.stream === 0 ? null : stream;
  }

  #grant(message: Forward): Stream | null {
    if (!this.#serves(message)) return null;
    for (const member of this.#streams.keys()) {
      if (!this.#isMember(member)) this.#streams.delete(member);
    }
    this.#lastNumber++;
    const stream: Stream = {
      member: message.from,
      run: message.run,
      term: message.term,
      number: this.#lastNumber,
      next: 0,
      isClosed: false,
      queued: new Set(),
      answers: [],
      lastIndex: 0,
      announcedIndex: 0,
    };
    this.#streams.set(message.from, stream);
    return stream;
  }

  /** Whether this node leads the message's term, and the sender is a member. */
  #serves({ from, term }: Forward): boolean {
    const { raft } = this.#node;
    return raft.role === "leader" && raft.currentTerm === term && this.#isMember(from);
  }

  #isMember(id: NodeId): boolean {
    return membersOf(this.#node.raft.log.configuration).includes(id);
  }

  #answer(stream: Stream, sequence: number, outcome: ProposeOutcome): void {
    stream.queued.delete(sequence);
    this.#due.add(stream);
    if (outcome.kind === "accepted") {
      stream.answers.push({ kind: "accepted", sequence, entry: outcome.entry });
      stream.lastIndex = outcome.entry.index;
    } else if (outcome.kind === "refused") {
      stream.answers.push({ kind: "refused", sequence, reason: outcome.reason });
      if (outcome.reason === "notLeader") stream.isClosed = true;
    }
  }

  #reply(stream: Stream): void {
    const { id: from, channel } = this.#node;
    const { member: to, run, term, number, answers } = stream;
    const [settledBelow = stream.next] = stream.queued;
    stream.answers = [];
    channel.send({ type: "ForwardReply", from, to, term, run, stream: number, settledBelow, answers });
  }

  /** Callers on this follower wait for each commit. The core's commit notices would limit them to one call a tick. */
  #announceCommit(stream: Stream): void {
    const { commitIndex } = this.#node.raft.log;
    if (stream.announcedIndex >= Math.min(commitIndex, stream.lastIndex)) return;
    stream.announcedIndex = commitIndex;
    this.#node.sendHeartbeat(stream.member);
  }
}
