/**
 * Calls of a `replicate()` program keep scheduling timers. The timers must keep pace.
 *
 * @module
 */
import { replicate } from "../../../raft/replicate/replicate.ts";
import type { ReplicatedContext } from "../../../raft/replicate/program/program.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { Violation } from "../checks/violation.ts";
import { Load } from "./load.ts";
import type { SteadyWorld } from "./world.ts";

/** A round trip takes 20 ms, so one batch for each round trip would be 100 timers a second. */
export const timerThresholds: Readonly<Record<string, number>> = { "scheduler.batchTimers": 2 };
const [callsPerSecond, timersPerCall] = [30, 10];

const commands = {
  schedule(_state: object, delayMs: number, context: ReplicatedContext): void {
    for (let n = 0; n < timersPerCall; n++) context.after(delayMs, "fire");
  },
  fire: (state: { fired: number }): void => void state.fired++,
};

/** Runs the program on three machines of its own. Needs {@link timerThresholds}. */
export async function timersKeepPace(world: SteadyWorld): Promise<void> {
  const { simulation, cluster, random } = world;
  const ids = ["app1", "app2", "app3"];
  const peers = Object.fromEntries(ids.map((id) => [id, cluster.address(id)]));
  const apps = await Promise.all(ids.map((id) => {
    for (const to of ids) simulation.network.setLinkLatency(id, to, { minMs: 9, maxMs: 11 });
    const node = { id, peers, dataDir, listen: cluster.address(id), platform: simulation.process(id).start() };
    return replicate({ ...node, onEvent: () => {}, state: () => ({ fired: 0 }), commands });
  }));
  const [app, delayMs] = [random.pick(apps), random.pick([0, 200])];
  await app.call.schedule(delayMs);
  const load = new Load(simulation, "timers", callsPerSecond, () => app.call.schedule(delayMs));
  await simulation.sleep(2_000);
  // A timer may be half a second late.
  const tolerated = callsPerSecond * timersPerCall * (delayMs + 500) / 1_000;
  const size = (): number => Number(app.status().figures.timers ?? 0);
  await world.drains({ name: "pending timers", size, tolerated, withinMs: 2_000 });
  load.stop();
  if (load.inFlight > callsPerSecond) throw new Violation("backlog", `${load.inFlight} calls wait behind timers`);
  for (const id of ids) cluster.kill(id);
}
