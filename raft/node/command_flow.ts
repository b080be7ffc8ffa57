/**
 * Decides where the queued commands of a `RaftServer` or a `ReplicatedStateMachine` go, and when. It connects the node's
 * loop to `backpressure.ts` and, with `forward: true`, to `forwarder.ts` and `forward_receiver.ts`. The node of a
 * service has none of these, because a service admits and routes its own requests.
 *
 * @module
 */
import type { NodeId } from "../core/types.ts";
import type { Random } from "../common/ports/clock.ts";
import type { ForwardChannel, ForwardMessage } from "../wire/forward_messages.ts";
import type { ApplyQueue } from "./apply.ts";
import { ApplyPace } from "./apply_pace.ts";
import { Backpressure } from "./backpressure.ts";
import type { CommandHost, NodeCommands, Queued } from "./commands.ts";
import type { ForwardContext, NodeContext } from "./context.ts";
import { ForwardReceiver } from "./forward_receiver.ts";
import { Forwarder } from "./forwarder.ts";
import type { FlowOptions } from "./options.ts";

/** The other components of the node. */
interface FlowParts {
  readonly host: CommandHost;
  readonly commands: NodeCommands;
  readonly applyQueue: ApplyQueue;
  readonly random: Random;
}

/** The backpressure and forwarding of one node. */
export class CommandFlow {
  readonly #node: NodeContext;
  readonly #applyQueue: ApplyQueue;
  readonly #pace: ApplyPace;
  readonly #backpressure: Backpressure;
  readonly #channel: ForwardChannel | null;
  readonly #forwarder: Forwarder | null = null;
  readonly #receiver: ForwardReceiver | null = null;

  constructor(
    node: NodeContext,
    { timeoutMs, channel }: FlowOptions,
    { host, commands, applyQueue, random }: FlowParts,
  ) {
    const { raft } = node;
    this.#node = node;
    this.#applyQueue = applyQueue;
    this.#pace = new ApplyPace(node.clock);
    this.#backpressure = new Backpressure(commands, this.#pace, timeoutMs, () => this.#backlog(commands));
    this.#channel = channel;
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

  /** Returns the function that decides whether the leader may append the next queued command in this turn. */
  admission(): (command: Queued) => boolean {
    const nowMs = this.#node.clock.monotonicMs();
    return (command) => this.#backpressure.admits(command, nowMs, "leader");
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

  /** Fails the commands that are out of time. */
  tick(nowMs: number): void {
    this.#backpressure.tick(nowMs);
    this.#forwarder?.tick(nowMs);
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
      else this.#forwarder?.receive(message);
      this.#node.wake();
    } catch (error) {
      this.#node.fail(error);
    }
  }
}
