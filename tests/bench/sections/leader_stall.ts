/**
 * Pauses the leader under many busy clients, and measures how soon the rate is back. Each client has a clock and a
 * network of its own, so that, like separate processes, they share no timer and no knowledge.
 *
 * @module
 */
import { Clerk, realPlatform } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { fail, runCount } from "../load.ts";
import type { Findings } from "../report.ts";
import { waitMs } from "../shards_load.ts";
import type { Sizes } from "../sizes.ts";

const pauseMs = 250;
const windowMs = 500;
const value = "v".repeat(100);

function separateClerk(addresses: readonly string[], onDial: () => void): Clerk {
  const { clock, network } = realPlatform;
  return new Clerk(addresses, {
    timeoutMs: 60_000,
    clock: Object.create(clock),
    network: {
      listen: (address, accept) => network.listen(address, accept),
      connect(address, options) {
        onDial();
        return network.connect(address, options);
      },
    },
  });
}

export async function leaderStall({ clerks: count, seconds, trials }: Sizes): Promise<Findings> {
  await using nodes = ProcessCluster.start();
  await nodes.leader();
  await using stack = new AsyncDisposableStack();
  let dials = 0;
  let puts = 0;
  let isRunning = true;
  const clerks: Clerk[] = [];
  stack.defer(async () => void await Promise.all(clerks.map((clerk) => clerk.close())));
  await runCount(Math.min(count, 50), count, (done) => {
    const clerk = separateClerk(nodes.addresses, () => dials++);
    clerks.push(clerk);
    clerk.put("warm", value).then(() => done(), fail);
  });
  const loops = clerks.map(async (clerk, at) => {
    for (; isRunning; puts++) await clerk.put(`key${at}`, value);
  });
  const rateOver = async (durationMs: number): Promise<number> => {
    const before = puts;
    const startMs = performance.now();
    await waitMs(durationMs);
    return 1_000 * (puts - before) / (performance.now() - startMs);
  };
  const term = async (): Promise<number> => (await nodes.status(await nodes.leader()))?.term ?? NaN;

  const rows: number[][] = [];
  for (let trial = 0; trial < Math.min(trials, 3); trial++) {
    // At the default size, this warms up V8, and lets the clients forget the previous stall.
    await waitMs(6_000 * seconds);
    const termBefore = await term();
    const leader = await nodes.leader();
    const rate = await rateOver(Math.max(windowMs, 1_000 * seconds));
    dials = 0;
    nodes.pause(leader);
    await waitMs(pauseMs);
    nodes.resume(leader);
    const rates = [await rateOver(windowMs), await rateOver(windowMs), await rateOver(2 * windowMs)];
    rows.push([count, rate, ...rates.map((after) => after / rate), dials, await term() - termBefore]);
  }
  isRunning = false;
  await Promise.all(loops);
  return {
    tables: [{
      title: `After a pause of the leader of ${pauseMs} ms`,
      note: "shares of the former rate, by the time since the pause ended; the goal is 0.8 within 1 s",
      columns: ["clients", "puts/s before", "0 to 0.5 s", "0.5 to 1 s", "1 to 2 s", "dials", "elections"],
      rows,
    }],
    charts: [],
  };
}
