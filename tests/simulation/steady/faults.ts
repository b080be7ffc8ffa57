/**
 * Plain reads and writes go on while nodes fail and return.
 *
 * @module
 */
import type { SteadyCase } from "./world.ts";

export const faultsUnderLoad: SteadyCase = {
  name: "faults",
  servers: { maxRaftState: 20_000 },
  async run(world) {
    world.startLoad({
      perSecond: world.random.between(50, 200),
      clerks: 4,
      call: (clerk, n) => n % 3 === 0 ? clerk.get(`k${n % 50}`) : clerk.put(`k${n % 50}`, `value ${n}`),
    });
    await world.disturb();
    await world.disturb();
  },
};

/** A node replays a log that is far longer than the budget of a turn. */
export const longLogUnderLoad: SteadyCase = {
  name: "long log",
  servers: { maxRaftState: -1 },
  cost: { maxTurnUnits: 1_500 },
  async run(world) {
    const { cluster, simulation } = world;
    const load = world.startLoad({ perSecond: 500, clerks: 8, call: (clerk, n) => clerk.put(`k${n % 50}`, "v") });
    await simulation.sleep(4_000);
    load.perSecond = 50;
    const victim = world.random.pick(world.names);
    cluster.kill(victim);
    await cluster.start(victim);
  },
};
