/**
 * Detects addresses at which no node can ever answer: malformed ones, and ports that speak HTTP. Addresses that lead to
 * unrelated clusters, of which none has the most, are as useless.
 *
 * If all of a client's addresses are wrong, its calls fail at once, because a timeout would invite a retry. If only
 * some are wrong, the client works, and warns once about each.
 *
 * @module
 */
import { warnAbout } from "../../../../common/arguments.ts";
import { messageOf } from "../../../../common/errors/errors.ts";
import { parseAddress } from "../../../../common/ports/network.ts";
import { isWrongAddress, RpcConnectError } from "../../../../wire/rpc_client.ts";

/** The wrong ones among the addresses that a client was given. */
export class WrongAddresses {
  readonly #given: ReadonlySet<string>;
  /** Why each address is wrong. */
  readonly #reasons = new Map<string, string>();
  /** The addresses whose cluster the client has refused. A new client does so only if another has as many of them. */
  readonly #contested = new Set<string>();

  constructor(given: readonly string[]) {
    this.#given = new Set(given);
  }

  /** Records a failed dial. Once all addresses are known to be wrong, returns the reasons; otherwise null. */
  failed(address: string, error: unknown): string | null {
    if (!this.#given.has(address)) return null;
    if (isWrongAddress(error)) this.#reasons.set(address, messageOf(error));
    else this.#reasons.delete(address);
    if (isRefusedByCheck(error)) this.#contested.add(address);
    else this.#contested.delete(address);
    if (this.#contested.size === this.#given.size) {
      this.#contested.clear();
      return messageOf(error);
    }
    if (this.#reasons.size < this.#given.size) return null;
    const reasons = [...this.#given].map((given) => this.#reasons.get(given)).join("; ");
    // A node may take over the port, so later calls try all addresses again.
    this.#reasons.clear();
    return reasons;
  }

  /** Records that a node has answered at `address`, and warns about the wrong addresses beside it. */
  connected(address: string): void {
    this.#reasons.delete(address);
    this.#contested.clear();
    // The client may never dial the other addresses.
    for (const other of this.#given) {
      const reason = other === address ? undefined : this.#reasons.get(other) ?? syntaxProblem(other);
      if (reason !== undefined) warnAbout(`address ${other}`, `${reason}. The client uses its other addresses`);
    }
  }
}

function isRefusedByCheck(error: unknown): boolean {
  return error instanceof RpcConnectError && error.kind === "unreachable" && error.foreignServer !== undefined;
}

function syntaxProblem(address: string): string | undefined {
  try {
    parseAddress(address);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
