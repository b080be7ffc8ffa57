/**
 * Decides where the queued commands of a `RaftServer` or a `ReplicatedStateMachine` go, and when. It connects the node's
 * loop to `backpressure.ts` and `follower_limits.ts` and, with `forward: true`, to `forwarder.ts` and
 * `forward_receiver.ts`. The node of a service has none of these, because it admits and routes its own requests.
 *
 * @module
 */
import type { NodeId } from "../../core/types.ts";
import type { Random } from "../../common/ports/clock.ts";
import type { ForwardChannel, ForwardMessage } from "../../wire/forward_messages.ts";
import type { Transport } from "../../wire/transport.ts";
import type { ApplyQueue } from "../apply/apply.ts";
import { ApplyLag } from "../apply/apply_lag.ts";
import { ApplyPace } from "../apply/apply_pace.ts";
import { backlogShares, Backpressure } from "./backpressure.ts";
import type { CommandHost, NodeCommands, Queued } from "../pending/commands.ts";
import type { ForwardContext, NodeContext } from "../contracts/context.ts";
import { FollowerLimits } from "./follower_limits.ts";
import { ForwardReceiver } from "./forward_receiver.ts";
import { Forwarder } from "./forwarder.ts";
import type { FlowOptions } from "../contracts/options.ts";

/** The other components of the node. */
interface FlowParts {
  readonly host: CommandHost;
  readonly commands: NodeCommands;
  readonly applyQueue: ApplyQueue;
  readonly random: Random;
  readonly transport: Transport;
}

/** The backpressure and forwarding of one node. */
export class CommandFlow {
  readonly #node: NodeContext;
  readonly #applyQueue: ApplyQueue;
  readonly #pace: ApplyPace;
  readonly #backpressure: Backpressure;
  readonly #lag: ApplyLag;
  readonly #followers: FollowerLimits;
  /** Also set without `forward`, for the reports. Null with a custom transport. */
  readonly #channel: ForwardChannel | null;
  readonly #forwarder: Forwarder | null = null;
  readonly #receiver: ForwardReceiver | null = null;

  constructor(
    node: NodeContext,
    { timeoutMs, channel }: FlowOptions,
    { host, commands, applyQueue, random, transport }: FlowParts,
  ) {
    const { raft } = node;
    this.#node = node;
    this.#applyQueue = applyQueue;
    this.#pace = new ApplyPace(node.clock);
    this.#backpressure = new Backpressure(commands, this.#pace, timeoutMs, () => this.#backlog(commands));
    this.#followers = new FollowerLimits(node, backlogShares.leader * timeoutMs);
    this.#channel = channel ?? transport.forwarding ?? null;
    this.#lag = new ApplyLag(node, this.#pace, this.#channel);
    if (channel === null) return;
    const sendHeartbeat = (to: NodeId): void => raft.sendHeartbeat(to);
    const context: ForwardContext = { ...node, host, commands, channel, sendHeartbeat };
    this.#forwarder = new Forwarder(context, this.#backpressure, random);
    this.#receiver = new ForwardReceiver(context);
  }

  /** Starts receiving messages. */
  start(): void {
    this.#channel?.start((message) => this.#receive(message));
  }

  /** See {@link Forwarder.holdsQueue}. */
  get holdsQueue(): boolean {
    return this.#forwarder?.holdsQueue ?? false;
  }

  /** Whether this node was elected with too long a backlog. Only a majority's lag is bounded, and any voter can win. */
  get hasInheritedLag(): boolean {
    const { firstIndexOfTerm } = this.#node.raft;
    if (firstIndexOfTerm === null) return false;
    return (firstIndexOfTerm - this.#applyQueue.readable.index) * this.#pace.meanMs > this.#followers.maxLagMs;
  }

  /** Returns the function that decides whether the leader may append the next queued command in this turn. */
  admission(): (command: Queued) => boolean {
    const nowMs = this.#node.clock.monotonicMs();
    const limit = this.#followers.ofMajority(nowMs);
    return (command) => {
      if (!this.#backpressure.admits(command, nowMs, "leader")) return false;
      // A command without a timeout comes from `RaftNode.propose`, which does not wait.
      if (limit === null || command.deadlineMs === undefined) return true;
      if (this.#node.raft.log.last.index + 1 <= limit.index) return true;
      this.#backpressure.hold(limit.lagMs);
      return false;
    };
  }

  /** Called in each turn, before the node appends commands. */
  beforeAppend(): void {
    this.#forwarder?.step();
  }

  /** Called in each turn, before the node sends and applies entries. */
  afterAppend(): void {
    this.#receiver?.flush();
    this.measure();
  }

  /** Called in each turn, after the node has applied entries. */
  measure(): void {
    const { appliedIndex, isRestoring } = this.#applyQueue;
    this.#pace.observe(appliedIndex, !isRestoring && this.#node.raft.log.commitIndex > appliedIndex);
  }

  /** Fails the commands that are out of time, and reports a lag; see `LeaderContact.lagMs`. */
  tick(nowMs: number, lagMs: number): void {
    this.#backpressure.tick(nowMs);
    this.#forwarder?.tick(nowMs);
    const { appliedIndex, isRestoring } = this.#applyQueue;
    const machineLagMs = this.#node.raft.log.commitIndex > appliedIndex ? lagMs : 0;
    this.#lag.tick(nowMs, isRestoring ? null : machineLagMs);
  }

  /** See {@link Backpressure.prepareStop}. Without forwarding, the log takes all that it can, to be applied later. */
  prepareStop(drainMs: number): void {
    if (this.#forwarder !== null) this.#backpressure.prepareStop(drainMs);
  }

  /** Called when the node has stopped. */
  abandon(): void {
    this.#forwarder?.abandon();
  }

  #backlog({ lastPlaced, inTransit }: NodeCommands): number {
    const { log, currentTerm } = this.#node.raft;
    const lastIndex = Math.max(log.last.index, lastPlaced.term === currentTerm ? lastPlaced.index : 0);
    // The entries that a restore replaces are never applied.
    return lastIndex - this.#applyQueue.readable.index + inTransit;
  }

  #receive(message: ForwardMessage): void {
    try {
      if (message.type === "Forward") this.#receiver?.receive(message);
      else if (message.type === "ForwardReply") this.#forwarder?.receive(message);
      else this.#followers.receive(message, this.#node.clock.monotonicMs());
      this.#node.wake();
    } catch (error) {
      this.#node.fail(error);
    }
  }
}
