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
