/**
 * The model of the cluster. In each step, one event happens at one node; the network takes what the node sends, and the
 * history records what it did.
 *
 * Millions of states of the cluster are made of some thousands of states of a node. So the core runs only once for each
 * pair of a node's state and an event, and all other steps look the result up.
 *
 * @module
 */
import type { Message } from "../../raft/core/message.ts";
import { type Bounds, ids } from "./bounds.ts";
import type { Core } from "./core_copy.ts";
import { Interner } from "./identity.ts";
import {
  type History,
  historyAfter,
  initialHistory,
  leaderCompleteness,
  type Observation,
  observe,
  type Violation,
} from "./invariants.ts";
import { Network } from "./network.ts";
import { firstEntry, type Node, type NodeEvent, NodeModel, type Step } from "./node.ts";
import type { Model } from "./search.ts";
import { copyState, firstMessageSlot, historySlot, noMessage, type State } from "./state.ts";

/** A step, with the numbers of its results. */
interface Transition {
  readonly step: Step;
  readonly node: number;
  readonly sent: readonly number[];
  readonly observation: number;
}

/** The transitions from one state of a node, as far as they have been needed. Null is a step beyond the bounds. */
interface Transitions {
  readonly events: readonly NodeEvent[];
  /** By the event's position in `events`. */
  readonly byEvent: (Transition | null | undefined)[];
  /** By the number of the delivered message. */
  readonly byMessage: Map<number, Transition | null>;
}

/** The states of three nodes and their network, and the steps between them. */
export class Cluster implements Model {
  readonly nodes: Interner<Node> = new Interner();
  readonly messages: Interner<Message> = new Interner();
  readonly histories: Interner<History> = new Interner();
  readonly initial: State;
  readonly #observations = new Interner<Observation>();
  readonly #nodeModel: NodeModel;
  readonly #network: Network;
  readonly #onStep: (step: Step) => void;
  /** By the number of a node's state. */
  readonly #transitions: Transitions[] = [];
  /** The number of the next history, by the numbers of a history and an observation. */
  readonly #nextHistories: number[][] = [];
  /** The position of each message's receiver, by the message's number. */
  readonly #receivers: number[] = [];
  /** The successor that is being visited. */
  readonly #next: State;

  /** `onStep` is called once for each distinct step of a node, when it is first taken. */
  constructor(core: Core, bounds: Bounds, onStep: (step: Step) => void = () => {}) {
    this.#nodeModel = new NodeModel(core, bounds);
    this.#network = new Network(bounds);
    this.#onStep = onStep;
    this.initial = Int32Array.of(
      ...ids.map((id) => this.nodes.numberOf(this.#nodeModel.initial(id))),
      this.histories.numberOf(initialHistory(firstEntry)),
      ...new Array(bounds.inFlight).fill(noMessage),
    );
    this.#next = this.initial.slice();
  }

  /** Calls `visit` with each state that one step leads to. That state is valid only during the call. */
  forEachSuccessor(state: State, visit: (next: State, step: Step) => void): void {
    const hasRead = this.histories.at(state[historySlot]!).committedBeforeRead !== null;
    for (let at = 0; at < ids.length; at++) {
      const { events, byEvent } = this.#transitionsOf(state[at]!);
      for (let position = 0; position < events.length; position++) {
        const event = events[position]!;
        if (hasRead && event.type === "read") continue;
        if (byEvent[position] === undefined) byEvent[position] = this.#run(state[at]!, event);
        this.#take(state, at, noMessage, byEvent[position] ?? null, visit);
      }
    }
    for (let slot = firstMessageSlot; slot < state.length; slot++) {
      const message = state[slot]!;
      if (message === noMessage) continue;
      const at = this.#receiverOf(message);
      this.#take(state, at, message, this.#delivery(state[at]!, message), visit);
    }
  }

  /** Returns the invariant that a state breaks, or that the step to it broke; null if there is none. */
  violationIn(state: State): Violation | null {
    const history = this.histories.at(state[historySlot]!);
    return history.violation ?? leaderCompleteness(ids.map((_, at) => this.nodes.at(state[at]!)), history);
  }

  #take(
    state: State,
    at: number,
    delivered: number,
    transition: Transition | null,
    visit: (next: State, step: Step) => void,
  ): void {
    if (transition === null) return;
    const { step, node, sent, observation } = transition;
    const history = this.#historyAfter(state[historySlot]!, observation);
    const hasNoEffect = node === state[at] && history === state[historySlot] && sent.length === 0;
    if (hasNoEffect) return;
    const next = this.#next;
    copyState(state, next);
    next[at] = node;
    next[historySlot] = history;
    this.#network.forEachOutcome(next, delivered, sent, () => visit(next, step));
  }

  #run(node: number, event: NodeEvent): Transition | null {
    const step = this.#nodeModel.run(this.nodes.at(node), event);
    if (step === null) return null;
    this.#onStep(step);
    const after = this.nodes.numberOf(step.after);
    return {
      // Keeps one object for each state of a node, instead of one for each step.
      step: { ...step, after: this.nodes.at(after) },
      node: after,
      sent: step.sent.map((message) => this.messages.numberOf(message)),
      observation: this.#observations.numberOf(observe(step)),
    };
  }

  // Memoized functions of numbers.

  #transitionsOf(node: number): Transitions {
    this.#transitions[node] ??= {
      events: this.#nodeModel.eventsOf(this.nodes.at(node)),
      byEvent: [],
      byMessage: new Map(),
    };
    return this.#transitions[node];
  }

  #delivery(node: number, message: number): Transition | null {
    const { byMessage } = this.#transitionsOf(node);
    const known = byMessage.get(message);
    if (known !== undefined) return known;
    const transition = this.#run(node, { type: "receive", message: this.messages.at(message) });
    byMessage.set(message, transition);
    return transition;
  }

  #receiverOf(message: number): number {
    this.#receivers[message] ??= ids.indexOf(this.messages.at(message).to);
    return this.#receivers[message];
  }

  #historyAfter(history: number, observation: number): number {
    this.#nextHistories[history] ??= [];
    const next = this.#nextHistories[history];
    next[observation] ??= this.histories.numberOf(
      historyAfter(this.histories.at(history), this.#observations.at(observation)),
    );
    return next[observation];
  }
}
