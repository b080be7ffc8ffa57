/**
 * An in-memory network that records connection attempts.
 *
 * @module
 */
import { MemoryNetwork } from "../../raft/common/platform/memory.ts";
import type { Socket } from "../../raft/common/ports/network.ts";

export class WatchedNetwork extends MemoryNetwork {
  /** Connection attempts to these addresses hang. */
  readonly silent = new Set<string>();
  /** The address of each connection attempt, in order. */
  readonly dialled: string[] = [];

  override connect(address: string, options: { readonly signal?: AbortSignal } = {}): Promise<Socket> {
    this.dialled.push(address);
    if (!this.silent.has(address)) return super.connect(address, options);
    const { signal } = options;
    return new Promise((_resolve, reject) => signal?.addEventListener("abort", () => reject(signal.reason)));
  }
}
