/**
 * Ties background work, such as the renewals of a lease, to the client that started it.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import { closedMessage } from "../../raft/rsm/service/client/contracts/call_error.ts";
import type { OwnNode } from "../../raft/rsm/service/client/contracts/own_node.ts";

/**
 * Lasts until a client's `close()` is called. It is no `AbortSignal`, because Node warns about a signal with many
 * listeners.
 *
 * @internal
 */
export class Lifetime {
  readonly #listeners = new Set<() => void>();
  #hasEnded = false;
  #server: OwnNode | undefined;

  /** The server that created the client, if any. Background work also ends when that is gone. */
  get server(): OwnNode | undefined {
    return this.#server;
  }

  tieTo(server: OwnNode | undefined): void {
    this.#server = server;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Calls `listener` at the end, or at once if that has passed. Returns a function that removes the listener. */
  onEnd(listener: () => void): () => void {
    if (this.#hasEnded) listener();
    else this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** It is idempotent. */
  end(): void {
    this.#hasEnded = true;
    for (const listener of this.#listeners) {
      this.#listeners.delete(listener);
      listener();
    }
  }
}

/** Returns a signal that is aborted if a client's server goes before the result is disposed of. */
export function whenGone(server: OwnNode | undefined): { readonly signal: AbortSignal } & Disposable {
  const gone = new AbortController();
  const stopListening = server?.onGone(() => gone.abort());
  return { signal: gone.signal, [Symbol.dispose]: () => stopListening?.() };
}

/** Returns the error of a call on a closed client. `attempt` follows "Cannot". */
export function closedError(attempt: string): ClerkError {
  return new ClerkError("closed", `Cannot ${attempt}: ${closedMessage}`);
}
