/**
 * A view of a network whose dials wait for an event.
 *
 * @module
 */
import type { Network } from "../ports/network.ts";

/** Returns a network that connects only once `gate` has resolved. A waiting dial can still be aborted. */
export function gatedNetwork(network: Network, gate: Promise<void>): Network {
  let isOpen = false;
  void gate.then(() => {
    isOpen = true;
  });
  return {
    listen: network.listen.bind(network),
    ...network.resolve && { resolve: network.resolve.bind(network) },
    poller: network.poller,
    connect(address, options) {
      if (isOpen) return network.connect(address, options);
      return unlessAborted(gate, options?.signal).then(() => network.connect(address, options));
    },
  };
}

function unlessAborted(gate: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  const { promise: aborted, reject } = Promise.withResolvers<void>();
  const onAbort = (): void => reject(signal?.reason);
  if (signal?.aborted) onAbort();
  signal?.addEventListener("abort", onAbort);
  return Promise.race([aborted, gate]).finally(() => signal?.removeEventListener("abort", onAbort));
}
