/**
 * Offers a cluster more puts than it can take, and measures how many still complete within their timeout. If etcd is
 * installed, it gets the same treatment.
 *
 * @module
 */
import { Clerk, ClerkError } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { fail } from "../load.ts";
import { measure } from "../measure.ts";
import { EtcdCluster, etcdWithClient } from "../peers/etcd.ts";
import { missingPackages } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import { waitMs } from "../shards_load.ts";
import type { Sizes } from "../sizes.ts";

const [clients, keys, valueBytes, timeoutMs] = [32, 2_000, 8_192, 1_000];
/** The number of calls in flight with which the peak rate is measured. */
const inFlight = 1_024;
/** The peak is the best of this many runs after a warm-up, each as long as a phase. */
const peakRuns = 3;

/** Each phase offers a multiple of the peak rate. A fault strikes after a third of the phase. */
const phases = [
  { times: 0.5 },
  { times: 1 },
  { times: 2 },
  { times: 4 },
  { times: 2, fault: "replaceFollower", label: "follower replaced" },
  { times: 2, fault: "crashLeader", label: "leader killed" },
] as const;

/** The rates per second of one phase, and the time from its end until a put takes less than 100 ms. */
type Outcome = Readonly<Record<"offered" | "completed" | "recoveryMs", number>>;

interface System extends Pick<EtcdCluster, "name" | "term" | "crashLeader" | "replaceFollower"> {
  /** Returns the puts per second of a closed loop. */
  peak(seconds: number): Promise<number>;
  /** Starts puts at a fixed rate, whether or not earlier ones have completed. */
  offer(perSecond: number, seconds: number): Promise<Outcome>;
}

export async function overload({ seconds }: Sizes): Promise<Findings> {
  const rows = await balsaRows(seconds);
  const missing = await missingPackages(etcdWithClient);
  if (missing.length === 0) rows.push(...await etcdRows(seconds));
  return {
    tables: [{
      title: "Overload",
      note: `${clients} clients in one process put 8 KiB with a timeout of 1 s; rates are multiples of the peak` +
        (missing.length === 0 ? "" : `; install ${missing.join(" ")} to compare`),
      columns: ["system", "peak puts/s", "fault", "offered", "completed in time", "elections", "normal after ms"],
      rows,
    }],
    charts: [],
  };
}

async function rowsOf(system: System, seconds: number): Promise<(string | number)[][]> {
  // A cluster speeds up over its first several seconds, so a single early run would flatter all other rates.
  await system.offer(2 * await system.peak(seconds), 2 * seconds);
  let peak = 0;
  for (let run = 0; run < peakRuns; run++) peak = Math.max(peak, await system.peak(2 * seconds));
  const rows = [];
  for (const phase of phases) {
    const term = await system.term();
    const [{ offered, completed, recoveryMs }] = await Promise.all([
      system.offer(phase.times * peak, 2 * seconds),
      "fault" in phase && waitMs(2_000 * seconds / 3).then(() => system[phase.fault]()),
    ]);
    const [fault, elections] = ["label" in phase ? phase.label : "", await system.term() - term];
    rows.push([system.name, Math.round(peak), fault, offered / peak, completed / peak, elections, recoveryMs]);
  }
  return rows;
}

async function etcdRows(seconds: number): Promise<(string | number)[][]> {
  await using cluster = await EtcdCluster.start();
  const flags = { urls: cluster.urls, clients, keys, "value-bytes": valueBytes };
  return await rowsOf({
    name: cluster.name,
    term: () => cluster.term(),
    crashLeader: () => cluster.crashLeader(),
    replaceFollower: () => cluster.replaceFollower(),
    peak: async (seconds) => (await cluster.load("put", { ...flags, seconds, "in-flight": inFlight })).perSecond,
    offer: (perSecond, seconds) =>
      cluster.load("offer", { ...flags, seconds, "per-second": perSecond, "timeout": `${timeoutMs}ms` }),
  }, seconds);
}

async function balsaRows(seconds: number): Promise<(string | number)[][]> {
  await using nodes = ProcessCluster.start();
  await using stack = new AsyncDisposableStack();
  const clerks = Array.from({ length: clients }, () => stack.use(new Clerk(nodes.addresses, { timeoutMs })));
  const value = new Uint8Array(valueBytes);
  let serial = 0;
  const put = (options = {}) => (clerks[serial % clients] as Clerk).put(`key${serial++ % keys}`, value, options);
  return await rowsOf({
    name: "Balsa",
    term: async () => (await nodes.status(await nodes.leader()))?.term ?? NaN,
    async crashLeader() {
      const leader = await nodes.leader();
      await nodes.kill(leader);
      nodes.start(leader);
    },
    async replaceFollower() {
      const leader = await nodes.leader();
      const follower = nodes.ids.find((id) => id !== leader) ?? leader;
      await nodes.kill(follower);
      await Deno.remove(nodes.dataDir(follower), { recursive: true });
      const index = (await nodes.status(leader))?.lastApplied ?? 1;
      nodes.start(follower);
      const hasCaughtUp = async (): Promise<boolean> => ((await nodes.status(follower))?.lastApplied ?? 0) > index;
      await until("the new follower", hasCaughtUp, { timeoutMs: 60_000 });
    },
    peak: async (seconds) =>
      (await measure(inFlight, seconds, (done) => void put({ timeoutMs: 60_000 }).then(done, fail))).perSecond,
    offer: (perSecond, seconds) => offer(put, perSecond, seconds),
  }, seconds);
}

async function offer(put: () => Promise<unknown>, perSecond: number, seconds: number): Promise<Outcome> {
  const succeeds = (): Promise<boolean> =>
    put().then(() => true, (error) => !(error instanceof ClerkError) && fail(error));
  const startMs = performance.now();
  const elapsed = (): number => (performance.now() - startMs) / 1000;
  let [offered, completed] = [0, 0];
  for (; elapsed() < seconds; await waitMs(2)) {
    // Replies must be read in between, even if this process falls behind.
    const due = Math.min(elapsed() * perSecond, offered + 2_000);
    for (; offered < due; offered++) void succeeds().then((isDone) => completed += Number(isDone));
  }
  const rates = { offered: offered / elapsed(), completed: completed / elapsed() };
  const endMs = performance.now();
  for (let probedMs = endMs; probedMs - endMs < 30_000; probedMs = performance.now()) {
    if (await succeeds() && performance.now() - probedMs < 100) break;
  }
  return { ...rates, recoveryMs: performance.now() - endMs };
}
