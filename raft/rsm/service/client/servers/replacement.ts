/**
 * Detects that another cluster has taken the place of a client's own, as when a node restarts without its volume.
 *
 * The client never uses that cluster (`cluster_rule.ts`). This only decides whether its calls fail at once, or wait as
 * in any outage. They wait while the own cluster may be restarting at an address that the other one has not taken.
 * Each verdict needs new dials, so the client works again as soon as its cluster is back.
 *
 * @module
 */
import { replacedMessage } from "../../../../wire/cluster_check.ts";
import type { HelloReply } from "../../../../wire/hello.ts";
import { RpcConnectError } from "../../../../wire/rpc_client.ts";
import type { KnownMembers } from "./server_choice.ts";

/** The foreign servers that one search for the leader has met. */
export class ReplacementDetector {
  readonly #members: KnownMembers;
  /** Their handshakes, by address. */
  readonly #foreign = new Map<string, HelloReply>();

  constructor(members: KnownMembers) {
    this.#members = members;
  }

  /** Records a failed dial. Returns the message for the calls if the cluster was replaced; otherwise null. */
  failed(address: string, error: unknown): string | null {
    const server = error instanceof RpcConnectError ? error.foreignServer : undefined;
    // The nodes from before a recovery may run again. They only wait, so they have replaced nothing.
    if (server?.clusterId && !this.#members.descendsFrom(server)) this.#foreign.set(address, server);
    else this.#foreign.delete(address);
    const { given, all, clusterId, isFinal } = this.#members;
    const taken = given.filter((one) => this.#foreign.has(one));
    if (!isFinal || 2 * taken.length <= given.length || !all.every((one) => this.#isTaken(one))) return null;
    const otherId = this.#foreign.get(taken[0] ?? "")?.clusterId;
    this.forget();
    return replacedMessage(`cluster ${clusterId}`, `another cluster (${otherId})`, taken);
  }

  /** Records that a server at `address` has answered, and is not foreign. */
  reached(address: string): void {
    this.#foreign.delete(address);
  }

  /** Discards what the search has found. */
  forget(): void {
    this.#foreign.clear();
  }

  /** Whether the own cluster is not at `address`, and is not expected back there. */
  #isTaken(address: string): boolean {
    if (this.#foreign.has(address)) return true;
    const { given, reported, unreachable } = this.#members;
    if (!unreachable.has(address)) return false;
    // If the client was given all members, a reported address is only another name, which it may never have reached.
    const isAlias = !given.includes(address) && given.length >= reported.length;
    return isAlias || this.#foreign.values().some(({ addresses }) => addresses.includes(address));
  }
}
