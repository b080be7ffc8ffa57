/**
 * Ties an embedded client to the node that created it. The client may outlive the node, and another store may then take
 * the node's port.
 *
 * @module
 */
import { isSameOrSuccessor, type ServerCluster } from "../../../../wire/cluster_check.ts";

/** What an embedded client knows about its node. */
interface NodeFacts {
  readonly memberId: string;
  /** Empty until the node is in a cluster. */
  readonly clusterId: string;
  readonly failure: Error | null;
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

  /** Called when the node has stopped for good, before it releases its port. */
  close(): void {
    this.#source = this.#facts;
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
