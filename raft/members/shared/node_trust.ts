/**
 * Decides who counts as a node. A node bypasses the access tokens, and can read and write the log.
 *
 * With TLS, a certificate decides. Otherwise a caller is *proven* if it has the node key (`wire/node_proof.ts`), and a
 * mere claim is believed unless this node *demands* the proof. It does so while there are tokens.
 *
 * Invariants:
 * - **Trust is checked at each use**, because a connection may be older than the demand.
 * - **A demand begins only once nobody would be cut off.** The first token waits for the proof of every member
 *   (`leader/node_key_checks.ts`). With tokens, a node becomes a member only by its proof.
 * - **A node that has not caught up keeps the demand.** It reads the tokens from its stored log at its start. If it has
 *   none, it adopts the demand from the first proven node that it dials.
 *
 * @module
 */
import { membersOf } from "../../core/configuration.ts";
import type { Configuration, NodeId } from "../../core/types.ts";
import type { Caller, HelloReply } from "../../wire/hello.ts";

/** What a node's service knows about its access tokens. */
export interface TokenFacts {
  /** Whether there are tokens; null while the node has not caught up. */
  readonly hasTokens: () => boolean | null;
  /** In a sharded store, returns the addresses of the other clusters' servers, which call this one as nodes. */
  readonly partners?: (() => readonly string[]) | undefined;
}

/** Options of a {@link NodeTrust}. */
export interface TrustOptions {
  /** How this node proves that it is one. */
  readonly credential: "certificate" | "key" | "none";
  /** Absent for a node that can have no tokens. */
  readonly tokens?: TokenFacts | undefined;
}

/** The part of a node's view that its trust depends on. */
interface TrustingNode {
  readonly id: NodeId;
  readonly clusterId: string;
  readonly knownConfiguration: Configuration;
}

/** How to give a cluster its first key. Continues a sentence. */
export const createKeyAdvice = "run `balsa node-key node.key` once, and restart each node with " +
  "`BALSA_NODE_KEY=node.key` in its environment (in a program, the option nodeKey), or use TLS";

/** What to do about a node whose proof is missing or wrong. Continues a sentence. */
export const sameKeyAdvice = "start it with this release and the same --node-key as the other nodes, " +
  "and dial it at the address that it listens on or advertises";

/** One node's trust in the claims of others. */
export class NodeTrust {
  readonly #node: TrustingNode;
  readonly #options: TrustOptions;
  /** Whether there were tokens when this node last knew; null until it has read its stored log. */
  #hadTokens: boolean | null = null;
  /** Whether another node has reported the demand since this one was last up to date. */
  #isDemandAdopted = false;
  /** The number of commands in flight that may add the first token. */
  #pendingTokens = 0;

  constructor(node: TrustingNode, options: TrustOptions) {
    this.#node = node;
    this.#options = options;
  }

  /** Whether only a key can protect this node's tokens, should it have any. */
  get dependsOnKey(): boolean {
    return this.#options.credential !== "certificate" && this.#options.tokens !== undefined;
  }

  /** Whether this node has a key. */
  get hasKey(): boolean {
    return this.#options.credential === "key";
  }

  /** See {@link TokenFacts.partners}. */
  get partners(): readonly string[] {
    return this.#options.tokens?.partners?.() ?? [];
  }

  /** Whether no other node has a reason to call this one, given its members. */
  isAlone(configuration: Configuration = this.#node.knownConfiguration): boolean {
    const members = membersOf(configuration);
    return members.length === 1 && members[0] === this.#node.id && this.#options.tokens?.partners === undefined;
  }

  /** Whether there are tokens that depend on a key, or soon may be. */
  get needsKey(): boolean {
    return this.dependsOnKey && (this.#hasTokens() === true || this.#pendingTokens > 0);
  }

  /** Whether this node refuses to take an unproven caller for a node, and says so. */
  get isDemanded(): boolean {
    if (!this.dependsOnKey) return false;
    return this.#hasTokens() === true || this.#isDemandAdopted;
  }

  /** Whether a claim without a proof is believed. While the tokens are unknown, it is neither believed nor refused. */
  get believesClaims(): boolean {
    if (!this.dependsOnKey) return true;
    return this.#hasTokens() === false && !this.#isDemandAdopted;
  }

  /** Whether a caller has a node's rights. */
  isNode({ isNode, isProven }: Pick<Caller, "isNode" | "isProven">): boolean {
    return isNode && (isProven === true || this.believesClaims);
  }

  /** Records whether there are tokens at the end of the stored log. */
  foundStored(hasTokens: boolean): void {
    this.#hadTokens ??= hasTokens;
  }

  /** Called with the reply of a proven node that demands the proof. */
  adoptDemand({ clusterId }: HelloReply): void {
    const own = this.#node.clusterId;
    const isPartner = this.#options.tokens?.partners !== undefined;
    if (own === "" || own === clusterId || isPartner) this.#isDemandAdopted = true;
  }

  /** Counts as having tokens until the result is disposed of, so that no member without the key is added meanwhile. */
  expectTokens(): Disposable {
    this.#pendingTokens++;
    return { [Symbol.dispose]: () => void this.#pendingTokens-- };
  }

  /** Remembers what the service knows, for a time in which it does not. Call it regularly. */
  refresh(): void {
    if (this.dependsOnKey) this.#hasTokens();
  }

  #hasTokens(): boolean | null {
    const current = this.#options.tokens?.hasTokens() ?? null;
    if (current === null) return this.#hadTokens;
    this.#hadTokens = current;
    this.#isDemandAdopted = false;
    return current;
  }
}
