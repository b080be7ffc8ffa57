/**
 * A network in memory that tells which connections were attempted.
 *
 * @module
 */
import { MemoryNetwork } from "../../raft/ports/memory.ts";
import type { Socket } from "../../raft/ports/network.ts";

export class WatchedNetwork extends MemoryNetwork {
  /** Addresses that never answer an attempt to connect. */
  readonly silent = new Set<string>();
  /** The addresses of all attempts to connect, in order. */
  readonly dialled: string[] = [];

  override connect(address: string, options: { readonly signal?: AbortSignal } = {}): Promise<Socket> {
    this.dialled.push(address);
    if (!this.silent.has(address)) return super.connect(address, options);
    const { signal } = options;
    return new Promise((_resolve, reject) => signal?.addEventListener("abort", () => reject(signal.reason)));
  }
}
