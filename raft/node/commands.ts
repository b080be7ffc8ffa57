/**
 * Commands under way, from their caller to their outcome. Until then each of them is in one of two places:
 *
 * | a command | if its node stops now, it |
 * |---|---|
 * | waits for the next turn, for the end of an election or for room in the log | was certainly not done |
 * | stands in the log, in a slot known by index *and* term | may be done: another node may have it, and lead |
 *
 * An applied entry decides about a slot. With the command's term, the command was executed; with another one, it never will
 * be. An applied entry of a later term before the slot decides as well: the slot is lost, and may stay empty for ever.
 *
 * Nothing else decides. A later leader may still commit an entry of a leader that was deposed, or whose log was cut off here.
 * So callers wait until their timeout, and are not told what happens after it. When this node loses its quorum, callers that
 * can ask another node get an unknown outcome at once. So do those whose slot is within a snapshot that the node
 * has received: it has the state, but not the results.
 *
 * @module
 */
import { NumberedSlots } from "../collections/numbered_slots.ts";
import { entryOverheadBytes } from "../core/log.ts";
import type { ProposalOutcome, RefusalReason } from "../core/message.ts";
import type { Raft } from "../core/raft.ts";
import type { EntryId, LogIndex, NodeId, Term } from "../core/types.ts";
import type { Histogram } from "../monitoring/metrics.ts";
import type { SubmitOutcome, UnknownReason } from "./errors.ts";
import type { Clock, Timer } from "../ports/clock.ts";

/** Called exactly once with the outcome of a command. Must not throw: that stops the node. */
export type SubmitCallback<Result> = (outcome: SubmitOutcome<Result>) => void;

/** What became of a proposal, for a program that applies the entries of the log itself. */
export type ProposeOutcome =
  /**
   * Appended to the leader's log as this entry. The command is lost if an entry of another term is committed at its
   * index.
   */
  | { readonly kind: "accepted"; readonly entry: EntryId }
  /** Not appended on any node; `leader` is the node to ask instead, if known. */
  | {
    readonly kind: "refused";
    readonly reason: RefusalReason | "stopped" | "diskFull";
    readonly leader: NodeId | null;
  }
  /** The node has failed while it appended the entry. */
  | { readonly kind: "unknown" };

/** Called exactly once with the outcome. Must not throw: that stops the node. */
export type ProposeCallback = (outcome: ProposeOutcome) => void;

/** Why a command is not appended. */
type Refusal = (ProposeOutcome & { readonly kind: "refused" })["reason"];

/** A command, and who waits for its result. */
interface Submitted<Result, Command> {
  /** The command as the log has it. */
  readonly encoded: Uint8Array;
  /** The command, if the caller has decoded it. Such a caller serves a client, which can ask another node. */
  readonly command: Command | undefined;
  /** When it was submitted, and when its caller gives up, in monotonic milliseconds. */
  readonly startedMs: number;
  readonly deadlineMs: number;
  readonly callback: SubmitCallback<Result>;
}

/** A command whose caller only wants to know its entry. */
interface Proposed {
  readonly encoded: Uint8Array;
  readonly onProposed: ProposeCallback;
}

/** The node whose log the commands go to. */
export interface CommandTaker {
  /** Why it takes no command now; null if it does. */
  readonly refusal: { readonly reason: "stopped" | "diskFull" | "notLeader"; readonly leader: NodeId | null } | null;
  /** The leader that callers should ask; null if there is none. */
  readonly activeLeader: NodeId | null;
  /** Called when a command waits. The node calls {@link Commands.append} soon. */
  wake(): void;
}

/** What a node needs of the commands. It does not know what they are, or what comes of them. */
export interface NodeCommands
  extends Pick<Commands<never>, "attach" | "hasWaiting" | "append" | "refuseOverdue" | "abandon"> {
  /** See {@link Commands.add}. */
  add(command: Proposed): void;
}

type Slots<Result, Command> = NumberedSlots<Submitted<Result, Command>>;

/** Accuracy of deadlines, in milliseconds. */
const timeoutScanMs = 50;

/** The commands that callers of one node wait for. */
export class Commands<Result, Command = never> {
  readonly #clock: Clock;
  readonly #durations: Histogram | undefined;
  #node: CommandTaker | null = null;
  /** Commands that are not in the log. */
  #waiting: (Submitted<Result, Command> | Proposed)[] = [];
  /** How many of #waiting, from the start, were there at the last {@link refuseOverdue}. */
  #overdue = 0;
  /** Commands in the log, by the term in which this node led; usually one term. None is empty. */
  readonly #terms = new Map<Term, Slots<Result, Command>>();
  #sweep: Timer | null = null;
  /** When the current entries arrived, in monotonic milliseconds. */
  #executedMs = 0;

  /** `durations` records how long commands take. */
  constructor(clock: Clock, durations?: Histogram) {
    this.#clock = clock;
    this.#durations = durations;
  }

  /** Called once with the node, before any command comes. */
  attach(node: CommandTaker): void {
    this.#node = node;
  }

  /** Number of callers that wait for a result. */
  get size(): number {
    let size = this.#waiting.length;
    for (const slots of this.#terms.values()) size += slots.size;
    return size;
  }

  /** Takes a command. The caller must not change it afterwards. */
  add(command: Submitted<Result, Command> | Proposed): void {
    const refusal = this.#node?.refusal ?? null;
    if (refusal !== null) return refuse(command, refusal.reason, refusal.leader);
    this.#waiting.push(command);
    this.#node?.wake();
  }

  // On the way into the log.

  /** Whether commands wait for {@link append}. */
  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /**
   * Proposes waiting commands in order, until `roomBytes` of the log are used up; the last one may exceed them. Returns how many
   * bytes of the log they take at most.
   */
  append(core: Pick<Raft, "propose">, clusterTimeMs: number, roomBytes: number): number {
    const proposed: { readonly command: Submitted<Result, Command> | Proposed; readonly outcome: ProposalOutcome }[] =
      [];
    let takenBytes = 0;
    for (const command of this.#waiting) {
      if (takenBytes >= roomBytes) break;
      // If this throws, the node stops before any of these entries leaves it: the commands are still waiting, and not done.
      proposed.push({ command, outcome: core.propose(command.encoded, clusterTimeMs) });
      takenBytes += command.encoded.length + entryOverheadBytes;
    }
    this.#waiting.splice(0, proposed.length);
    this.#overdue = Math.max(0, this.#overdue - proposed.length);
    for (const { command, outcome } of proposed) {
      if (typeof outcome === "string" || "onProposed" in command) continue;
      let slots = this.#terms.get(outcome.term);
      if (slots === undefined) this.#terms.set(outcome.term, slots = new NumberedSlots());
      slots.add(outcome.index, command);
    }
    if (this.#terms.size > 0) this.#sweep ??= this.#clock.after(timeoutScanMs, () => this.#expire());
    // Callers are told when all slots are known, since they may stop the node.
    for (const { command, outcome } of proposed) {
      if (typeof outcome === "string") refuse(command, outcome, this.#leader);
      else if ("onProposed" in command) command.onProposed({ kind: "accepted", entry: outcome });
    }
    return takenBytes;
  }

  /** Refuses commands that have waited since the previous call. A leader calls it at regular intervals. */
  refuseOverdue(): void {
    const overdue = this.#waiting.splice(0, this.#overdue);
    this.#overdue = this.#waiting.length;
    for (const command of overdue) refuse(command, "overloaded", this.#leader);
  }

  // In the log.

  /** Returns the command that this node proposed in `term` at `index`, if its caller has decoded it. */
  commandIn(index: LogIndex, term: Term): Command | undefined {
    return this.#terms.get(term)?.get(index)?.command;
  }

  /** Reads the clock once for all entries that are applied next. */
  begin(): void {
    if (this.#durations !== undefined && this.#terms.size > 0) this.#executedMs = this.#clock.monotonicMs();
  }

  /** Notes that the command at `index`, proposed in `term`, was executed. */
  executed(index: LogIndex, term: Term, result: Result): void {
    const startedMs = this.#terms.get(term)?.get(index)?.startedMs;
    if (startedMs !== undefined) this.#durations?.record(this.#executedMs - startedMs);
    for (const [proposedIn, slots] of this.#terms) {
      if (proposedIn < term) {
        this.#overtaken(proposedIn, slots);
        continue;
      }
      const command = this.#leave(proposedIn, slots, index);
      command?.callback(proposedIn === term ? { kind: "done", result } : this.#slotLost);
    }
  }

  /** Notes that the entry at `index` is of `term` and not a command. */
  taken(index: LogIndex, term: Term): void {
    for (const [proposedIn, slots] of this.#terms) {
      if (proposedIn < term) this.#overtaken(proposedIn, slots);
      else this.#leave(proposedIn, slots, index)?.callback(this.#slotLost);
    }
  }

  /**
   * Gives up the slots of `term`: an entry of a later term is committed, and none of these slots is before it. Terms never
   * decrease along a log, so no log has both. A log without the committed entry never becomes a leader's (paper section 5.4.3).
   */
  #overtaken(term: Term, slots: Slots<Result, Command>): void {
    this.#terms.delete(term);
    for (const [, command] of slots) command.callback(this.#slotLost);
  }

  #leave(term: Term, slots: Slots<Result, Command>, index: LogIndex): Submitted<Result, Command> | undefined {
    const command = slots.take(index);
    if (command !== undefined && slots.size === 0) this.#terms.delete(term);
    return command;
  }

  // The end of waiting.

  /** Notes that a snapshot has replaced all entries up to `index`. */
  skipped(index: LogIndex): void {
    this.#giveUp("compacted", (slot) => slot <= index);
  }

  /** Gives up the callers that serve clients, because this node has lost its quorum. Another node answers them sooner. */
  cutOff(): void {
    this.#giveUp("noQuorum", (_index, { command }) => command !== undefined);
  }

  /** Answers all callers, because the node has stopped. */
  abandon(): void {
    this.#sweep?.cancel();
    this.#sweep = null;
    for (const command of this.#waiting.splice(0)) refuse(command, "stopped", null);
    this.#giveUp("stopped", () => true);
  }

  #expire(): void {
    this.#sweep = null;
    const nowMs = this.#clock.monotonicMs();
    this.#giveUp("timeout", (_index, { deadlineMs }) => deadlineMs <= nowMs);
    if (this.#terms.size > 0) this.#sweep ??= this.#clock.after(timeoutScanMs, () => this.#expire());
  }

  #giveUp(reason: UnknownReason, isHopeless: (index: LogIndex, command: Submitted<Result, Command>) => boolean): void {
    const hopeless: Submitted<Result, Command>[] = [];
    for (const [term, slots] of this.#terms) {
      for (const [index, command] of slots) {
        if (!isHopeless(index, command)) continue;
        hopeless.push(command);
        this.#leave(term, slots, index);
      }
    }
    for (const { callback } of hopeless) callback({ kind: "unknown", reason });
  }

  get #leader(): NodeId | null {
    return this.#node?.activeLeader ?? null;
  }

  get #slotLost(): SubmitOutcome<Result> {
    return { kind: "notDone", reason: "slotLost", leader: this.#leader };
  }
}

/** Tells a command's caller that it is not in the log, and will not be. */
function refuse<Result, Command>(
  command: Submitted<Result, Command> | Proposed,
  reason: Refusal,
  leader: NodeId | null,
): void {
  if ("onProposed" in command) command.onProposed({ kind: "refused", reason, leader });
  else command.callback({ kind: "notDone", reason, leader });
}
