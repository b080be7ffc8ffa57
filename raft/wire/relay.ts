/**
 * Relays a client that cannot reach the leader. The node opens one connection to the leader for each such connection
 * of a client, and after the handshake (`relay_hello.ts`) copies bytes both ways. Pings, timeouts, sessions and access
 * tokens therefore work from end to end. When either connection closes, so does the other.
 *
 * Invariants:
 * - **A relayed client has exactly its own rights.** The leader gets its token or its proof, and never takes it for a
 *   node unless it is one: the relay proves the node key only for a client that has, or that will prove a token. Of the
 *   requests about members, only an operator's are relayed. The leader counts the connection toward the limit of the
 *   client's host.
 * - **One hop, to this node's leader**, at the address of the open peer link. The client names neither.
 * - **Only a voter relays.** It could become the leader anyway, whereas a firewall may rely on a non-voter to take no
 *   writes.
 * - **A token is used only over TLS or loopback**, which `dial` checks for both hops.
 * - **A connection holds at most {@link maxQueuedBytes} and one read in each direction**, and counts twice toward
 *   `maxConnections`.
 *
 * @module
 */
import type { NodeId } from "../core/types.ts";
import { type Clock, SharedTimer, type Timer } from "../common/ports/clock.ts";
import type { Network } from "../common/ports/network.ts";
import { type Connection, diallerTerms } from "./connection.ts";
import { dial } from "./dial.ts";
import { FrameAssembler, frameOf, isPing, pingFrame } from "./frame.ts";
import type { Hello } from "./hello.ts";
import type { AcceptedConnection } from "./listener.ts";
import { withNodeKey } from "./node_proof.ts";
import { encodeRelayedReply, relayedHello } from "./relay_hello.ts";

/** Reading from one side stops while more bytes than this wait for the other side. */
const maxQueuedBytes = 128 * 1024;

/**
 * How often a relayed connection checks that it still leads to the leader, in milliseconds. It is closed at the second
 * failed check, so that the former leader's last replies arrive.
 */
const leaderCheckMs = 100;

/** A client counts as in use for this many milliseconds after a request, because the leader holds one for up to 30 s. */
const inUseMs = 35_000;

/** What a relay needs to know about its cluster. */
export interface RelayCluster {
  /** Returns the leader and the address of the open link to it; null if this node cannot or must not relay. */
  relayTarget(): { readonly id: NodeId; readonly address: string } | null;
  /** Whether connections that were relayed to the member `id` may continue. */
  mayRelayTo(id: NodeId): boolean;
}

/** Options of a {@link Relay}. */
interface RelayOptions {
  /** The network on which the node dials, with TLS if it has certificates. */
  readonly network: Network;
  readonly clock: Clock;
  readonly cluster: RelayCluster;
  /** Whether a frame's item, on a connection with the role "member", is a request that an operator may send. */
  readonly isOperatorRequest: (item: Uint8Array) => boolean;
}

/** Relays connections to the leader. */
export class Relay {
  readonly #options: RelayOptions;

  constructor(options: RelayOptions) {
    this.#options = options;
  }

  /**
   * Connects a client to the leader, and answers its hello. If that is not possible, calls `decline` instead, unless
   * the client has left.
   */
  async accept(accepted: AcceptedConnection, hello: Hello, decline: (problem?: string) => void): Promise<void> {
    const { network, clock, cluster } = this.#options;
    const { connection: client, limits } = accepted;
    const target = cluster.relayTarget();
    if (target === null) return decline();
    if (!accepted.reserveRelay()) {
      return decline("it is at its connection limit; close clients, or raise --max-connections");
    }

    const clientLeft = new AbortController();
    accepted.start({
      frame: () => client.close("it did not wait for the reply to its hello"),
      closed: () => clientLeft.abort(),
    }, () => true);
    // The leader accepts a proof for this node's address only from a node.
    const provesKey = client.hasProvenKey || hello.dialled !== undefined;
    const outcome = await dial(provesKey ? network : withNodeKey(network, undefined), target.address, {
      hello: relayedHello(hello, client, target.id),
      clock,
      limits,
      timeoutMs: limits.peerConnectTimeoutMs,
      signal: clientLeft.signal,
    }).catch(() => null);

    if (outcome?.kind === "connected" && client.isOpen) {
      client.send(encodeRelayedReply(outcome.reply, target.address));
      return this.#join(accepted, hello, outcome.connection, target.id);
    }
    if (outcome?.kind === "connected") outcome.connection.close("the client has left");
    accepted.releaseRelay();
    // A leader that does not answer has probably failed, which needs no explanation.
    if (client.isOpen) decline(outcome?.kind === "refused" ? outcome.reason : undefined);
  }

  #join(accepted: AcceptedConnection, { role, dialled }: Hello, leader: Connection, leaderId: NodeId): void {
    const { clock } = this.#options;
    const { connection: client, limits } = accepted;
    const toLeader = new Pipe(client, leader, clock, limits.drainPollMs);
    const toClient = new Pipe(leader, client, clock, limits.drainPollMs);
    const pass = role === "member" ? this.#operatorFilter(accepted, toLeader, dialled !== undefined) : toLeader.pass;
    const leaderCheck = this.#closeAfterLeaderChange(leader, leaderId);
    let requestedMs = clock.monotonicMs();

    accepted.startUnframed({
      data: (bytes) => {
        // A request is longer than a ping.
        if (bytes.length > pingFrame.length) requestedMs = clock.monotonicMs();
        pass(bytes);
      },
      closed: (reason) => toLeader.end(reason),
    }, () => clock.monotonicMs() - requestedMs < inUseMs);
    leader.openUnframed(diallerTerms("client", limits), {
      data: toClient.pass,
      closed: (reason) => {
        leaderCheck.cancel();
        toClient.end(reason);
      },
    });
  }

  /**
   * Returns a function that passes on pings, an operator's requests, and the proof of a token if one comes first. It
   * closes the connection at anything else.
   */
  #operatorFilter(
    { connection, limits }: AcceptedConnection,
    toLeader: Pipe,
    beginsWithProof: boolean,
  ): (bytes: Uint8Array) => void {
    const frames = new FrameAssembler(limits.maxClientFrameBytes);
    let awaitsProof = beginsWithProof;
    return (bytes) => {
      frames.feed(bytes);
      for (let item = frames.next(); item !== null; item = frames.next()) {
        if (!isPing(item) && !awaitsProof && !this.#options.isOperatorRequest(item)) {
          frames.stop();
          return connection.close("only an operator's requests are relayed");
        }
        awaitsProof &&= isPing(item);
        toLeader.pass(frameOf(item));
      }
      if (frames.problem !== null) connection.close(`it sent ${frames.problem.description}`);
    };
  }

  /** A former leader that has lost power would never close the connection. */
  #closeAfterLeaderChange(leader: Connection, leaderId: NodeId): Timer {
    const { clock, cluster } = this.#options;
    let isOutdated = false;
    return SharedTimer.of(clock, leaderCheckMs, "unref").add(() => {
      if (isOutdated) leader.close("this node no longer relays to that member");
      isOutdated = !cluster.mayRelayTo(leaderId);
    });
  }
}

/** One direction of a relayed connection. */
class Pipe {
  readonly #from: Connection;
  readonly #to: Connection;
  readonly #polls: SharedTimer;
  /** Runs while reading is paused, because a socket does not report that its queue has drained. */
  #poll: Timer | null = null;

  constructor(from: Connection, to: Connection, clock: Clock, pollMs: number) {
    this.#from = from;
    this.#to = to;
    this.#polls = SharedTimer.of(clock, pollMs, "unref");
  }

  /** Passes on bytes that are valid only during the call. */
  readonly pass = (bytes: Uint8Array): void => {
    this.#to.send(bytes.slice());
    if (!this.#isFull || this.#poll !== null) return;
    this.#from.setPaused(true);
    this.#poll = this.#polls.add(() => {
      if (!this.#isFull) this.#resume();
    });
  };

  /** Called when the source has closed. Its last bytes are still delivered. */
  end(reason: string): void {
    this.#poll?.cancel();
    this.#to.close(reason, { flush: true });
  }

  get #isFull(): boolean {
    return this.#to.isOpen && this.#to.queuedBytes > maxQueuedBytes;
  }

  #resume(): void {
    this.#poll?.cancel();
    this.#poll = null;
    this.#from.setPaused(false);
  }
}
