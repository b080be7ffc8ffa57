/**
 * Runs a scenario in virtual time.
 *
 * @module
 */
import type { Metrics } from "../cells.ts";
import { addresses, Cluster, type Library, nodes } from "../cluster.ts";
import { type Call, Load } from "../load.ts";
import type { Scenario } from "./scenarios.ts";
import { unordered } from "../../support/unordered.ts";

type Clerk = InstanceType<Library["Clerk"]>;

/** The code under test, and its random schedule. */
export interface Trial {
  readonly library: Library;
  readonly seed: number;
  readonly shift: number;
}

const machinesOf = ({ clients }: Scenario) => Array.from({ length: clients }, (_, n) => `client${n}`);
const isDone = ({ failure }: Call) => failure === null;

/** Returns a Clerk that has its connection and its session. */
async function connect({ library, simulation }: Cluster, machine: string, timeoutMs: number): Promise<Clerk> {
  const { network, clock, random } = simulation.process(machine).start();
  const clerk = new library.Clerk(addresses, { network, clock, random, timeoutMs });
  await clerk.put("key", "", { timeoutMs: 20_000 });
  return clerk;
}

/** Starts the nodes and the clients of a scenario, and runs `body`. */
export async function withClerks<T>(
  { library, seed, shift }: Trial,
  scenario: Scenario,
  body: (cluster: Cluster, clerks: readonly Clerk[]) => Promise<T>,
): Promise<T> {
  using cluster = new Cluster(library, "store", seed, shift, scenario.unitMs);
  return await cluster.simulation.run(async () => {
    if (scenario.peerRoundTripMs) cluster.setRoundTrip(nodes, scenario.peerRoundTripMs);
    await cluster.start();
    const clerks: Clerk[] = [];
    for (const machine of machinesOf(scenario)) clerks.push(await connect(cluster, machine, scenario.timeoutMs));
    return await body(cluster, clerks);
  }, { timeoutMs: 200_000 });
}

function applyBottleneck(cluster: Cluster, scenario: Scenario): void {
  const { peerLink, uplink, clientRoundTripMs, fsync, stallMs } = scenario;
  if (peerLink) cluster.setBandwidth(nodes, peerLink);
  if (uplink) cluster.setBandwidth(machinesOf(scenario), uplink);
  if (clientRoundTripMs) cluster.setRoundTrip(machinesOf(scenario), clientRoundTripMs);
  for (const { disk } of nodes.map((id) => cluster.simulation.process(id))) {
    if (fsync) disk.profile = { ...disk.profile, sync: fsync };
    const { profile } = disk;
    if (stallMs) cluster.simulation.clock.after(100, () => disk.profile = profile);
  }
  if (stallMs) cluster.setFsync(stallMs);
}

/** Puts at random times for ten seconds. The bottleneck and the import begin after one second. */
export function measureNearCapacity(trial: Trial, scenario: Scenario): Promise<Metrics> {
  const { valueBytes, putsPerSecond, fsync, imported = 0 } = scenario;
  return withClerks(trial, scenario, async (cluster, clerks) => {
    const importer = unordered(await connect(cluster, "importer", 10_000));
    clerks.forEach(unordered);
    // With requests always in progress, nobody can measure the new latency on an idle node.
    if (fsync) cluster.setFsync(40);
    const load = new Load(cluster, []);
    const calls: Promise<unknown>[] = [];
    cluster.simulation.clock.after(1_000, () => {
      applyBottleneck(cluster, scenario);
      const large = new Uint8Array(100_000);
      for (let n = 0; n < imported; n++) calls.push(load.measure("import", importer.put("large", large)));
    });
    const arrivals = cluster.random.stream("arrivals");
    const value = new Uint8Array(valueBytes);
    for (let n = 0; load.nowMs < 10_000; n++) {
      calls.push(load.measure("put", clerks[n % clerks.length]!.put("key", value)));
      await load.sleep(-Math.log(1 - arrivals.next()) * 1_000 / putsPerSecond);
    }
    await Promise.all(calls);
    const latencies = load.calls.filter(({ kind }) => kind === "put").map(({ latencyMs }) => latencyMs);
    const medianMs = latencies.sort((a, b) => a - b)[Math.floor(latencies.length / 2)]!;
    return { failed: load.calls.filter((call) => !isDone(call)).length, "p50 put": Math.round(medianMs) };
  });
}

/**
 * Makes calls at `factor` times the scenario's rate, for six timeouts. The metrics are percentages of the calls that the
 * cluster could complete in that time: `unused` is what it did not complete, and `unknown` counts that outcome.
 */
export async function overload(
  cluster: Cluster,
  scenario: Scenario,
  factor: number,
  call: (n: number) => Promise<unknown>,
): Promise<{ unused: number; unknown: number }> {
  applyBottleneck(cluster, scenario);
  const durationMs = 6 * scenario.timeoutMs;
  const capacityPerMs = scenario.putsPerSecond / 1_000;
  const load = new Load(cluster, []);
  const calls: Promise<unknown>[] = [];
  while (load.nowMs < durationMs) {
    while (calls.length < factor * capacityPerMs * load.nowMs) calls.push(load.measure("put", call(calls.length)));
    await load.sleep(scenario.timeoutMs / 250);
  }
  const completed = load.calls.filter(isDone);
  await Promise.all(calls);
  const percentOf = ({ length }: readonly Call[]) => Math.round(100 * length / (capacityPerMs * durationMs));
  return {
    unused: 100 - percentOf(completed),
    unknown: percentOf(load.calls.filter(({ failure }) => failure === "unknown")),
  };
}

/** Overloads the cluster with puts, which the clients make in turn. */
export function measureOverload(trial: Trial, scenario: Scenario, factor: number): Promise<Metrics> {
  const value = new Uint8Array(scenario.valueBytes);
  return withClerks(trial, scenario, (cluster, clerks) => {
    return overload(cluster, scenario, factor, (n) => clerks[n % clerks.length]!.put(`key${n % 50}`, value));
  });
}
