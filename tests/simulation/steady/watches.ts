/**
 * Many watches wait for keys that nobody writes, while other keys change and the watches' node fails.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";
import type { SteadyCase, SteadyWorld } from "./world.ts";

const watchCount = 150;
const putsPerCall = 50;

/** The work that a watch may cost in a few seconds: a few requests, which visit a few blocks of the history. */
const unitsPerWatch = 150;
/** The size of those requests. */
const bytesPerWatch = 200;
/** What a write may cost besides, however many watches there are: the history indexes each change at most once. */
const unitsPerPut = 16;

export const idleWatches: SteadyCase = {
  name: "idle watches",
  thresholds: {
    "kvWatches.historyChanges": 1_024,
    "kvWatches.blockChanges": 128,
    "kvWatches.archiveBytes": 256 * 1_024,
    "kvWatchRegistry.reportMs": 20,
    // Each watch has its own poll, as with many small clients. That is the most expensive case.
    "kvWatchSet.ownPolls": watchCount,
  },
  // With real thresholds, a node indexes its whole history, or shrinks its archive, in a fraction of the budget.
  cost: { unitMs: 0.005, maxTurnUnits: 20_000 },
  async run(world) {
    const { cluster, simulation, random } = world;
    // The watched keys sort between the written ones.
    const keyOf = (n: number): string => `${n % 2 === 0 ? "a" : "z"}/${n % 200}`;
    const load = world.startLoad({
      perSecond: 20,
      call: (clerk, n) =>
        clerk.transaction({
          then: Array.from({ length: putsPerCall }, (_, at) => ({ kind: "put", key: keyOf(n + at), value: "" })),
        }),
    });
    const measure = async (phase: () => Promise<void>): Promise<{ units: number; puts: number }> => {
      const [units, calls] = [unitsOf(world), load.done];
      await phase();
      return { units: unitsOf(world) - units, puts: putsPerCall * (load.done - calls) };
    };
    const alone = await measure(() => simulation.sleep(1_500));

    const watcher = cluster.client("watcher", { random: { next: () => 0 } });
    const watches = Array.from({ length: watchCount }, (_, n) => watcher.watch({ prefix: `m/${n}/` }));
    await Promise.all(watches.map(({ started }) => started));
    const events = watches.map((watch) => watch.next());
    const expectCheap = async (what: string, phase: () => Promise<void>): Promise<void> => {
      const { units, puts } = await measure(phase);
      const extra = Math.round(units - puts * alone.units / alone.puts);
      simulation.trace.line(simulation.nowMs, `${what}: ${extra} more units for ${puts} puts`);
      if (extra <= unitsPerWatch * watchCount + unitsPerPut * puts) return;
      throw new Violation("cost", `${watchCount} idle watches cost ${extra} units during ${puts} puts, ${what}`);
    };
    await expectCheap("with progress reports", () => simulation.sleep(3_000));
    const bytes = world.bytesSent("watcher", "n1");
    if (bytes > bytesPerWatch * watchCount) {
      throw new Violation("cost", `${watchCount} idle watches sent ${bytes} bytes of requests in 3 s`);
    }
    await expectCheap("with a reconnect", async () => {
      cluster.kill("n1");
      await simulation.sleep(1_500);
    });
    await cluster.start("n1");

    const chosen = random.integer(watchCount);
    await watcher.put(`m/${chosen}/key`, "changed");
    const first = await Promise.race(events);
    if (first.value?.kind !== "put" || first.value.key !== `m/${chosen}/key`) {
      throw new Violation("watch", `the first event of the idle watches is ${JSON.stringify(first)}`);
    }
    await Promise.all(watches.map((watch) => watch.return()));
  },
};

function unitsOf({ names, simulation }: SteadyWorld): number {
  return names.reduce((sum, name) => sum + simulation.process(name).workUnits, 0);
}
