/**
 * Runs the in-memory connections of embedded Clerks (`local_connections.ts`) in a simulation. A node bypasses only the
 * real network, and its `delivery_queue.ts` follows the real event loop, so other simulations never get there.
 *
 * The queue knows no processes. It goes on for one that is paused or dead, so do not pause any.
 *
 * @module
 */
import { stub } from "@std/testing/mock";
import { withLocalConnections } from "../../../raft/common/platform/local_connections.ts";
import { realTime } from "../../../raft/common/runtime/host_time.ts";
import type { Platform, Simulation } from "../../../raft/testing/mod.ts";

/** Returns a platform on which the connections to `address` stay in memory. */
export function bypassing(address: string, platform: Platform): Platform {
  const { clients } = withLocalConnections(platform.network, () => address);
  return { ...platform, network: { ...clients, poller: platform.network.poller } };
}

/** Makes each turn of the delivery queue an event of the simulation. Let the queue run empty before the end. */
export function simulateTurns(simulation: Simulation): Disposable {
  const { scheduler } = simulation;
  const random = simulation.random.stream("turns");
  // While `setImmediate` is replaced, `afterEvents` waits for a message instead. A slow turn ends a slice.
  function channel() {
    const port1 = { onmessage() {}, close() {} };
    const postMessage = () => scheduler.after(random.chance(0.01) ? 11 : 0.02, () => port1.onmessage());
    return { port1, port2: { postMessage, close() {} } };
  }
  const stubs = new DisposableStack();
  // Deno defines these with getters, which `stub` cannot replace.
  for (const [name, value] of Object.entries({ setImmediate() {}, MessageChannel: channel })) {
    const original = Object.getOwnPropertyDescriptor(globalThis, name)!;
    Object.defineProperty(globalThis, name, { configurable: true, value });
    stubs.defer(() => void Object.defineProperty(globalThis, name, original));
  }
  stubs.use(stub(realTime, "nowMs", () => scheduler.nowMs));
  stubs.use(stub(realTime, "afterPause", (resume) => void scheduler.after(1, resume)));
  return stubs;
}
