/** A virtual day of jobs. The ticks are long, so that heartbeats cost little. */
import { assert, assertEquals } from "@std/assert";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { AppCluster } from "../app_cluster.ts";
import { Diaries } from "./diaries.ts";

const dayMs = 24 * 3600_000;
const slow = { timing: { tickMs: 1000 }, timeoutMs: 600_000 };

Deno.test("schedule: an effect crashes its node at most 30 times in a day, and its neighbours end early", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new Diaries(simulation, { size: 1 });
    let crashes = 0;
    const start = (): Promise<unknown> =>
      cluster.start("n1", { ...slow, effects: { bomb, mail: () => simulation.sleep(2000) } });
    const bomb = (): void => {
      crashes++;
      cluster.kill("n1");
      simulation.clock.after(1000, () => void start());
    };
    await start();
    await cluster.run(({ after }) => {
      for (let at = 0; at <= 100; at++) after(500, at === 50 ? "bomb" : "mail");
    });
    await simulation.sleep(600_000);
    assertEquals((await cluster.jobs()).map(({ name }) => name), ["bomb"]);
    await simulation.sleep(dayMs - 600_000);
    // The lower bound shows that the pause stops growing.
    assert(crashes >= 20 && crashes <= 30, `${crashes} crashes`);
  }, { timeoutMs: 2 * dayMs });
});

interface Seats {
  held: Set<number>;
  paid: Set<number>;
}
type Commands = Record<"hold" | "buy", (state: Seats, seat: number) => void>;

Deno.test("recipe: seats.ts releases, charges and starts a daily show, in three instances across a failover", async () => {
  const guide = await Deno.readTextFile(new URL("../../../../docs/timers.md", import.meta.url));
  const [, options] = /dataDir: "\.\/data\/seats",([^]*?)^\}\);/m.exec(guide)!;
  const module = `export default (seats, fetch) => ({ ${options} });`;
  const { default: programOf } = await import(`data:application/typescript,${encodeURIComponent(module)}`);
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new AppCluster<Seats, Commands>(simulation, {
      ...programOf(),
      ...slow,
      timing: { tickMs: 2000 },
      onEvent() {},
    });
    const charges: string[] = [];
    const fetch = async (url: string, { headers }: { headers: Record<string, string> }): Promise<object> => {
      charges.push(`${url} ${headers["idempotency-key"]}`);
      await simulation.sleep(5000);
      return { ok: true };
    };
    const start = async (id: string): Promise<void> => {
      const seats = { call: {} };
      seats.call = (await cluster.start(id, programOf(seats, fetch))).call;
    };
    const sizes = (): Promise<number[]> => cluster.server("n1").read(({ held, paid }) => [held.size, paid.size]);
    await Promise.all(cluster.ids.map(start));
    await Promise.all(cluster.ids.flatMap((id, seat) => {
      const { call } = cluster.server(id);
      return [call.hold(seat), call.buy(seat), call.hold(10 + seat)];
    }));
    await cluster.until("the charges", () => charges.length === 3);
    const leader = cluster.leader()!;
    cluster.kill(leader);
    await start(leader);
    await simulation.sleep(dayMs - 600_000);
    assertEquals([await sizes(), charges.length, new Set(charges).size], [[3, 3], 6, 3]);
    await simulation.sleep(610_000);
    assertEquals(await sizes(), [3, 0]);
  }, { timeoutMs: 2 * dayMs });
});
