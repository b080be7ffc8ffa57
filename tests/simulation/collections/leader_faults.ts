/**
 * The ways in which the leader of a collection's store fails.
 *
 * @module
 */
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { QueueStore } from "../queues/store.ts";

/** Injects a fault, and returns the function that ends it. */
type Fault = (leader: string) => () => unknown;

export function leaderFaults(simulation: Simulation, { cluster }: QueueStore, random: SeededRandom): Fault[] {
  const kill: Fault = (leader) => {
    cluster.kill(leader, random.pick(["process", "power"] as const));
    return () => cluster.start(leader);
  };
  const pause: Fault = (leader) => {
    simulation.process(leader).pause();
    return () => simulation.process(leader).resume();
  };
  const cutOff: Fault = (leader) => {
    simulation.network.disconnect(leader, random.pick(["drop", "hold"] as const));
    return () => simulation.network.reconnect(leader);
  };
  return [kill, kill, pause, cutOff];
}
