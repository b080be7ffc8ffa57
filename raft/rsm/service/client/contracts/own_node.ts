/**
 * Ties an embedded client to the node that created it. The client may outlive the node, and another store may then take
 * the node's port.
 *
 * @module
 */
import type { TlsOptions } from "../../../../common/platform/tls_files.ts";
import type { Clock } from "../../../../common/ports/clock.ts";
import type { Network } from "../../../../common/ports/network.ts";
import type { Caller } from "../../../../wire/rpc_server.ts";
import type { Consistency } from "../../../machine/replicated_state_machine.ts";
import { isSameOrSuccessor, type ServerCluster } from "../../../../wire/cluster_check.ts";

/** What an embedded client knows about its node. */
interface NodeFacts {
  readonly memberId: string;
  /** Empty until the node is in a cluster. */
  readonly clusterId: string;
  readonly failure: Error | null;
}

/** How a client connects. */
export interface Connecting {
  readonly network: Network | undefined;
  readonly clock: Clock;
  readonly tls: TlsOptions | undefined;
  readonly token: string | undefined;
}

/** A node's side of `direct_reads.ts`. */
export interface DirectServer {
  /** Returns who a client is on its connection to this node; null if it must not bypass that connection. */
  callerOf(client: Connecting): Caller | null;
  /** See `RaftNode.isReadableAtOnce`. */
  isReadable(consistency: Consistency): boolean;
  /** Call it right after {@link isReadable}. Returns the caller's own copy; undefined instead of waiting or refusing. */
  read(caller: Caller, query: unknown, consistency: Consistency): unknown;
}

/** A {@link DirectServer}, for one caller. */
export interface DirectReader extends Pick<DirectServer, "isReadable"> {
  readonly memberId: string;
  read(query: unknown, consistency: Consistency): unknown;
}

/**
 * The node that a client lives in.
 *
 * @internal
 */
export class OwnNode {
  /** Reads the node while it is open; afterwards, its last facts. */
  #source: (() => NodeFacts) | NodeFacts;
  /** The cluster that answered while the node was in none. */
  #expectedId = "";
  /** Null once the node is closed, so that its clients do not keep its state in memory. */
  #directServer: DirectServer | null = null;
  #isGone = false;
  readonly #goneListeners = new Set<() => void>();

  constructor(read: () => NodeFacts) {
    this.#source = read;
  }

  /** The id of the node's cluster; empty until it is in one. */
  get clusterId(): string {
    return this.#facts.clusterId;
  }

  /** Whether the node has founded or joined a cluster. */
  get isInCluster(): boolean {
    return this.clusterId !== "";
  }

  /** The error that has stopped the node; null if there is none, or if the node was started again. */
  get failure(): Error | null {
    return this.#facts.failure;
  }

  /** Whether a server is in the node's cluster, or in a successor of it. */
  admits(server: ServerCluster & { readonly nodeId: string }): boolean {
    const facts = this.#facts;
    const isOpen = typeof this.#source === "function";
    const isSameNode = server.nodeId === facts.memberId;
    if (isSameNode && !isOpen) this.#source = { ...facts, failure: null };
    if (this.isInCluster) return isSameOrSuccessor(server, facts.clusterId);
    // While a node waits to be added, its clients use the cluster that it was told to join.
    if (isOpen || isSameNode) this.#expectedId = server.clusterId;
    return this.#expectedId !== "" && isSameOrSuccessor(server, this.#expectedId);
  }

  /** Lets clients read within the call, until the node is closed. */
  serveDirectly(server: DirectServer): void {
    this.#directServer = server;
  }

  /** Returns the reader for a client; undefined if all its reads must take the ordinary path. */
  directReaderFor(client: Connecting): DirectReader | undefined {
    const caller = this.#directServer?.callerOf(client) ?? null;
    if (caller === null) return undefined;
    return {
      memberId: this.#facts.memberId,
      isReadable: (consistency) => this.#directServer?.isReadable(consistency) === true,
      read: (query, consistency) => this.#directServer?.read(caller, query, consistency),
    };
  }

  /** Called when the node has stopped for good, before it releases its port. */
  close(): void {
    this.#source = this.#facts;
    this.#directServer = null;
  }

  /**
   * Whether the node is closed and had no port, so that its clients will never reach a server again. They then let the
   * process exit. But they are not closed, because nobody may be there to handle the rejections: a call still fails at
   * its timeout, and one without a timeout stays pending.
   */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** Calls `listener` if the node goes later on. Returns a function that removes the listener. */
  onGone(listener: () => void): () => void {
    this.#goneListeners.add(listener);
    return () => void this.#goneListeners.delete(listener);
  }

  /** See {@link isGone}. */
  markGone(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    for (const listener of [...this.#goneListeners]) listener();
  }

  get #facts(): NodeFacts {
    return typeof this.#source === "function" ? this.#source() : this.#source;
  }
}
