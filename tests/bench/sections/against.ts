/**
 * Compares Balsa with other systems (its "peers") by running the same durable puts on one machine. The drivers are in
 * `tests/bench/peers/`.
 *
 * Each trial starts every system from scratch and runs it alone; every other trial reverses their order. Balsa, etcd and
 * Valkey are each called by their own client. With etcd, it also measures linearizable gets and the nodes' CPU time per
 * put. With Valkey, it also measures cold rates, each on new servers; the client's process is not new.
 *
 * @module
 */
import { Clerks, type Cost, cpuMsOf, fail, LoadedCluster, measureCost, runCount, value, warmUp } from "../load.ts";
import { alternating, measureAtOnce, type Measurement, median, type Operation } from "../measure.ts";
import { EtcdCluster, etcdWithClient } from "../peers/etcd.ts";
import { missingPackages, type Packages, PeerProcesses } from "../peers/processes.ts";
import { compileC, compileGo, launcherOf, measureLibrary, measureRedis } from "../peers/programs.ts";
import { installIoredis, startValkey, valkeyAdvice, valkeyPackages } from "../peers/valkey.ts";
import { ValkeyClient } from "../peers/valkey_client.ts";
import { showStep } from "../progress.ts";
import { type Findings, shownNumber, type Table } from "../report.ts";
import type { PeerName, Sizes } from "../sizes.ts";
import { coldSeconds } from "../warm_up.ts";

const levels = [1, 16, 256, 1000];
const keys = 10_000;

const titles = {
  puts: "Durable puts a second (median ms), by calls in flight",
  cold: "Durable puts a second (median ms) in the first SECONDS s of new servers, by calls in flight",
  gets: "Linearizable gets a second (median ms), by calls in flight",
  cpu: "CPU time of the nodes per put in µs, by calls in flight",
};

/** One trial's results for one row of a table. */
interface Series {
  readonly table: keyof typeof titles;
  readonly title: string;
  /** One point per concurrency level. */
  readonly points: readonly { readonly value: number; readonly ms?: number }[];
}

interface Peer {
  readonly packages: Packages;
  /** How to install the peer, if not from Debian. */
  readonly advice?: string;
  /** Runs one trial, measuring each level for `seconds`. */
  readonly run: (seconds: number) => Promise<Series[]>;
}

const peers: Readonly<Record<PeerName, Peer>> = {
  canonical: {
    packages: { "gcc": "cc", "libraft-dev": "/usr/include/raft/uv.h", "libuv1-dev": "/usr/include/uv.h" },
    run: async (seconds) => [
      putSeries(
        "canonical/raft (C), in its leader",
        await measureLibrary("canonical.c", compileC, levels, seconds),
      ),
    ],
  },
  hashicorp: {
    packages: {
      "golang": "go",
      "golang-github-hashicorp-raft-dev": "/usr/share/gocode/src/github.com/hashicorp/raft",
      "golang-github-hashicorp-raft-boltdb-dev": "/usr/share/gocode/src/github.com/hashicorp/raft-boltdb",
    },
    run: async (seconds) => [
      putSeries(
        "hashicorp/raft (Go), in its leader",
        await measureLibrary("hashicorp.go", compileGo, levels, seconds),
      ),
    ],
  },
  etcd: { packages: etcdWithClient, run: measureEtcd },
  redis: {
    packages: { "redis-server": "redis-server", "redis-tools": "redis-benchmark" },
    run: async (seconds) => [
      putSeries("Redis, one server, one client per call", await measureRedis(keys, levels, seconds)),
    ],
  },
  valkey: { packages: valkeyPackages, advice: valkeyAdvice, run: measureValkey },
};

/** Measures Balsa and each named peer that is installed. */
export async function against(names: readonly PeerName[], { seconds, trials }: Sizes): Promise<Findings> {
  const systems: [name: string, run: Peer["run"]][] = [
    ["Balsa", (seconds) => measureBalsa(seconds, names.includes("etcd"))],
  ];
  for (const name of names) {
    const { packages, advice, run } = peers[name];
    const missing = await missingPackages(packages);
    const nextStep = advice ?? `on Debian: apt-get install ${missing.join(" ")}`;
    if (missing.length === 0) systems.push([name, run]);
    else console.error(`Skipping ${name}, which is not installed; ${nextStep}`);
  }
  if (systems.length === 1) throw new Error(`Cannot compare with ${names.join(", ")}: not installed`);
  if (names.includes("canonical") || names.includes("hashicorp")) {
    systems.splice(1, 0, ["RaftServer", measureRaftServer]);
  }
  if (systems.some(([name]) => name === "valkey")) {
    systems.push(["Balsa, cold", measureColdBalsa], ["valkey, cold", measureColdValkey]);
  }
  const found: Series[] = [];
  for (let trial = 0; trial < trials; trial++) {
    for (const [name, run] of alternating(systems, trial)) {
      showStep(`trial ${trial + 1} of ${trials}: ${name}`);
      found.push(...await run(seconds));
    }
  }
  const kinds = (["puts", "cold", "gets", "cpu"] as const).filter((kind) => found.some(({ table }) => table === kind));
  return {
    tables: kinds.map((kind) => tableOf(kind, found, { seconds, trials })),
    charts: [{
      title: "Durable puts per second (higher is better)",
      xLabel: "calls in flight",
      yLabel: "puts/s",
      lines: byTitle("puts", found).map(([name, own]) => ({
        name,
        points: levels.map((level, at) => [level, median(own.map(({ points }) => points[at]?.value ?? NaN))] as const),
      })),
    }],
  };
}

function byTitle(kind: keyof typeof titles, found: readonly Series[]): [title: string, own: Series[]][] {
  return [...Map.groupBy(found.filter(({ table }) => table === kind), ({ title }) => title)];
}

/** Builds a table with two rows per system. The first has the median of the trials, and the second has their range. */
function tableOf(
  kind: keyof typeof titles,
  found: readonly Series[],
  { seconds, trials }: Pick<Sizes, "seconds" | "trials">,
): Table {
  const rows = byTitle(kind, found).flatMap(([title, own]) => {
    const cells = levels.map((_, at) => {
      const points = own.flatMap(({ points }) => points[at] ?? []);
      const values = points.map(({ value }) => Math.round(value));
      const times = points.flatMap(({ ms }) => ms ?? []);
      return {
        medianText: `${shownNumber(median(values))}${times.length === 0 ? "" : ` (${shownNumber(median(times))})`}`,
        range: `${shownNumber(Math.min(...values))}-${shownNumber(Math.max(...values))}`,
      };
    });
    const medians = [title, ...cells.map(({ medianText }) => medianText)];
    return trials === 1 ? [medians] : [medians, ["  min and max", ...cells.map(({ range }) => range)]];
  });
  const note = `100-byte values; three nodes each unless noted; ${
    trials === 1 ? "one trial" : `medians of ${trials} trials`
  }`;
  const title = titles[kind].replace("SECONDS", `${coldSeconds(seconds)}`);
  return { title, note, columns: ["", ...levels.map((level) => shownNumber(level))], rows };
}

type Rate = Pick<Measurement, "perSecond" | "p50Ms">;

function putSeries(title: string, points: readonly Rate[]): Series {
  return { table: "puts", title, points: points.map(({ perSecond, p50Ms }) => ({ value: perSecond, ms: p50Ms })) };
}

async function measureBalsa(seconds: number, withGetsAndCpu: boolean): Promise<Series[]> {
  await using cluster = await LoadedCluster.start();
  // Give every key a value before the first get.
  await runCount(256, keys, cluster.puts(keys));
  const warmed = async (level: number, operation: Operation): Promise<Cost> => {
    showStep(`  ${level} in flight`);
    await warmUp(level, seconds, operation);
    return await measureCost(cluster.pids, level, seconds, operation);
  };
  const found = await measureCluster("Balsa", seconds, {
    put: (level) => warmed(level, cluster.puts(keys)),
    get: withGetsAndCpu ? (level) => warmed(level, cluster.gets(keys)) : null,
  });
  await using clerks = new Clerks(cluster);
  const points = [];
  for (const level of levels) points.push(await warmed(level, await clerks.puts(level, keys)));
  return [...found, putSeries("Balsa, one client per call", points)];
}

async function measureRaftServer(seconds: number): Promise<Series[]> {
  const points = await measureLibrary("raft_server.ts", launcherOf, levels, seconds);
  return [putSeries("Balsa's RaftServer, in its leader", points)];
}

async function measureColdBalsa(seconds: number): Promise<Series[]> {
  const points = [];
  for (const level of levels) {
    await using cluster = await LoadedCluster.start();
    await using clerks = new Clerks(cluster);
    points.push(await measureAtOnce(level, coldSeconds(seconds), await clerks.puts(level, keys)));
  }
  return [{ ...putSeries("Balsa, one client per call", points), table: "cold" }];
}

/** Starts Valkey and `count` clients, which live as long as `stack`. Returns an operation that uses them in turn. */
async function valkeyPuts(stack: AsyncDisposableStack, count: number): Promise<Operation> {
  const processes = stack.use(await PeerProcesses.create());
  await installIoredis(processes.directory);
  const settings = { directory: processes.directory, port: await startValkey(processes) };
  const clients = Array.from({ length: count }, () => stack.adopt(new ValkeyClient(settings), (one) => one.close()));
  await Promise.all(clients.map((client) => client.put("warm", value)));
  let serial = 0;
  return (done) => {
    const client = clients[serial++ % count];
    void client?.put(`key${serial % keys}`, value).then(done, fail);
  };
}

async function measureValkey(seconds: number): Promise<Series[]> {
  const warmed = async (level: number, clients: number): Promise<Rate> => {
    await using stack = new AsyncDisposableStack();
    showStep(`  ${level} in flight`);
    const operation = await valkeyPuts(stack, clients);
    await warmUp(level, seconds, operation);
    return await measureAtOnce(level, seconds, operation);
  };
  const shared = [];
  const separate = [];
  for (const level of levels) shared.push(await warmed(level, 1));
  for (const level of levels) separate.push(await warmed(level, level));
  return [putSeries("Valkey, one client", shared), putSeries("Valkey, one client per call", separate)];
}

async function measureColdValkey(seconds: number): Promise<Series[]> {
  const points = [];
  for (const level of levels) {
    await using stack = new AsyncDisposableStack();
    points.push(await measureAtOnce(level, coldSeconds(seconds), await valkeyPuts(stack, level)));
  }
  return [{ ...putSeries("Valkey, one client per call", points), table: "cold" }];
}

async function measureEtcd(seconds: number): Promise<Series[]> {
  await using cluster = await EtcdCluster.start();
  const flags = { keys, "value-bytes": value.length };
  await cluster.load("put", { ...flags, "in-flight": 256, "seconds": 0, "min-calls": keys });
  const found = await measureCluster(cluster.name, seconds, {
    async put(level, seconds) {
      const beforeMs = cpuMsOf(cluster.pids);
      const rate = await cluster.load("put", { ...flags, "in-flight": level, seconds });
      return { ...rate, cpuMicroseconds: 1000 * (cpuMsOf(cluster.pids) - beforeMs) / rate.calls };
    },
    get: (level, seconds) => cluster.load("get", { ...flags, "in-flight": level, seconds }),
  });
  const points = [];
  for (const level of levels) {
    points.push(await cluster.load("put", { ...flags, "clients": level, "in-flight": level, seconds }));
  }
  return [...found, putSeries(`${cluster.name}, one client per call`, points)];
}

/** Measures a store with `level` calls in flight. */
type Measure<More = unknown> = (level: number, seconds: number) => Promise<Rate & More>;

/** Measures a store's puts. If `get` is given, also reports gets and CPU time. */
async function measureCluster(
  name: string,
  seconds: number,
  { put, get }: { readonly put: Measure<{ readonly cpuMicroseconds: number }>; readonly get: Measure | null },
): Promise<Series[]> {
  const costs = [];
  for (const level of levels) costs.push(await put(level, seconds));
  const puts = putSeries(`${name}, one client`, costs);
  if (get === null) return [puts];
  const gets = [];
  for (const level of levels) gets.push(await get(level, seconds));
  return [
    puts,
    { ...putSeries(name, gets), table: "gets" },
    { table: "cpu", title: name, points: costs.map(({ cpuMicroseconds }) => ({ value: cpuMicroseconds })) },
  ];
}
