/**
 * Compares this code with the last release, or with the commit in the environment variable `RELEASE`, which it takes
 * from the Git history. Each version runs its own nodes and its own Clerk. The versions take turns, so that a change in
 * the machine's speed affects both.
 *
 * Turns are not enough: of two identical clusters, the one that came first has been a quarter slower, for an unknown
 * reason. So everything runs twice on new nodes, the second time in reverse order. The results are geometric means of
 * the two runs, in which such a factor cancels out. Trust a difference only if both orders show it.
 *
 * If the environment variable `RUNTIME` names a Node (26 or later) or a Bun, the nodes run on that program.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { Clerk } from "../../../mod.ts";
import { commits } from "../../releases/releases.ts";
import { ProcessCluster, type ProcessClusterOptions } from "../../support/process_cluster.ts";
import { BareAppend, untilListening } from "../bare_client.ts";
import { type Cost, fail, measureCost, value } from "../load.ts";
import { alternating, measureAtOnce, median, type Operation } from "../measure.ts";
import { showStep } from "../progress.ts";
import { type Findings, shownNumber, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { coldSeconds, untilLevel } from "../warm_up.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const keys = 10_000;

/** One version of Balsa. */
export interface Version {
  readonly name: string;
  readonly Clerk: typeof Clerk;
  readonly options: ProcessClusterOptions;
}

/** A kind of load. `inFlight` counts the calls of all clients. */
interface Shape {
  readonly name: string;
  readonly call: "put" | "get";
  readonly clients: number;
  readonly inFlight: number;
}

/** The first shape meets cold nodes, and gives the keys their values. */
const shapes: readonly Shape[] = [
  { name: "256 clients, one put each", call: "put", clients: 256, inFlight: 256 },
  { name: "1,000 puts of one client", call: "put", clients: 1, inFlight: 1000 },
  { name: "one put", call: "put", clients: 1, inFlight: 1 },
  { name: "one get", call: "get", clients: 1, inFlight: 1 },
  { name: "64 clients, one put each", call: "put", clients: 64, inFlight: 64 },
];

/** A running system, and one call to it. */
interface Subject {
  readonly name: string;
  readonly pids: readonly number[];
  readonly operation: Operation;
}

/** Loads the version in `directory`. Its nodes run on the program `runtime`, or else on Deno. */
export async function load(name: string, directory: string, runtime?: string): Promise<Version> {
  const url = pathToFileURL(`${directory}/mod.ts`).href;
  const { Clerk } = await import(url);
  if (runtime !== undefined) {
    const script = fileURLToPath(new URL("../embedded_node.ts", import.meta.url));
    const { success, stderr } = await new Deno.Command(runtime, { args: [script, url] }).output();
    if (!success) {
      const found = new TextDecoder().decode(stderr);
      throw new Error(`Cannot load ${name} on ${runtime}; set RUNTIME to Node 26 or later, or to Bun\n${found}`);
    }
    const commandLine = (settings: object): string[] => [script, url, JSON.stringify(settings)];
    return { name, Clerk, options: { program: () => runtime, commandLine, env: {} } };
  }
  const settings = ["shell/process/node_settings.ts", "shell/node_settings.ts"].find((path) =>
    existsSync(`${directory}/${path}`)
  );
  const { nodeCommandLine, nodeEnvironment } = await import(pathToFileURL(`${directory}/${settings}`).href);
  // Each release runs as it shipped. Up to 0.8, nodes got no variables.
  return { name, Clerk, options: { commandLine: nodeCommandLine, env: nodeEnvironment?.() ?? {} } };
}

/** Unpacks a commit into a new directory. Returns null if the history lacks the commit. */
export async function checkOut(commit: string): Promise<string | null> {
  const directory = await Deno.makeTempDir();
  const script = 'git archive --output "$1/all.tar" "$0" && tar -xf "$1/all.tar" -C "$1"';
  const { success } = await new Deno.Command("sh", { args: ["-c", script, commit, directory], cwd: root }).output();
  return success ? directory : null;
}

/** Returns the milliseconds from the launch of three new nodes until they listen, and until they acknowledge a put. */
async function timeToStart({ Clerk, options }: Version): Promise<{ listenMs: number; putMs: number }> {
  const sinceMs = performance.now();
  await using nodes = ProcessCluster.start(options);
  // A client would back off while the ports are closed.
  for (const address of nodes.addresses) await untilListening(Number(address.split(":")[1]));
  const listenMs = performance.now() - sinceMs;
  await nodes.leader();
  await using clerk = new Clerk(nodes.addresses);
  await clerk.put("first", value);
  return { listenMs, putMs: performance.now() - sinceMs };
}

async function startTable(versions: readonly Version[], trials: number): Promise<Table> {
  // The first start fills the runtime's caches.
  for (const version of versions) await timeToStart(version);
  const starts = [];
  for (let trial = 0; trial < trials; trial++) {
    for (const version of alternating(versions, trial)) {
      starts.push({ name: version.name, ...await timeToStart(version) });
    }
  }
  return {
    title: "Time to start, beside an earlier release",
    note: `three new nodes; medians of ${trials} trials`,
    columns: ["version", "ms until all listen", "ms until the first put"],
    rows: [...Map.groupBy(starts, ({ name }) => name)].map(([name, own]) => [
      name,
      median(own.map(({ listenMs }) => listenMs)),
      median(own.map(({ putMs }) => putMs)),
    ]),
  };
}

/** The length of a turn. The speed of a virtual machine changes within seconds. */
const turnSeconds = 0.25;

/** What one subject achieved under one shape, in one order. */
interface Run {
  readonly shape: Shape;
  readonly name: string;
  /** NaN unless the nodes were new. */
  readonly coldPerSecond: number;
  readonly warmUpCalls: number;
  readonly turns: Cost[];
}

/** Warms the subjects up, and measures each for `seconds`. */
async function measureShape(shape: Shape, subjects: readonly Subject[], seconds: number): Promise<Run[]> {
  showStep(shape.name);
  const { inFlight } = shape;
  const isCold = shape === shapes[0];
  const coldRates: number[] = [];
  for (const { operation } of isCold ? subjects : []) {
    coldRates.push((await measureAtOnce(inFlight, coldSeconds(seconds), operation)).perSecond);
  }
  // The later shapes find most of the code compiled.
  const maxWarmUpSeconds = isCold ? 3 * seconds : seconds / 4;
  const calls = await untilLevel(
    subjects,
    maxWarmUpSeconds / turnSeconds,
    ({ operation }) => measureAtOnce(inFlight, turnSeconds, operation),
  );
  const runs = subjects.map((subject, at): Subject & Run => (
    { ...subject, shape, coldPerSecond: coldRates[at] ?? NaN, warmUpCalls: calls[at] ?? 0, turns: [] }
  ));
  for (let turn = 0; turn < seconds / turnSeconds; turn++) {
    for (const { pids, operation, turns } of alternating(runs, turn)) {
      turns.push(await measureCost(pids, inFlight, turnSeconds, operation));
    }
  }
  return runs;
}

/** Starts the versions in the given order, and measures each shape on each for `seconds`. */
async function measureInOrder(versions: readonly Version[], seconds: number): Promise<Run[]> {
  await using servers = new AsyncDisposableStack();
  const bare = servers.use(await BareAppend.start());
  const clusters = versions.map((one) => ({ ...one, nodes: servers.use(ProcessCluster.start(one.options)) }));
  const runs = [];
  for (const shape of shapes) {
    await using clients = new AsyncDisposableStack();
    const subjects = await Promise.all(clusters.map(async ({ name, Clerk, nodes }): Promise<Subject> => {
      const newClerk = (): Clerk => clients.use(new Clerk(nodes.addresses, { timeoutMs: 60_000 }));
      const clerks = Array.from({ length: shape.clients }, newClerk);
      // A client that has only read stays with a random node, and a get through a follower costs half as much again.
      for (const clerk of clerks) await clerk.put("warm", value);
      // A client appears once for each call that it may still start.
      const free = clerks.flatMap((clerk) => Array<Clerk>(shape.inFlight / shape.clients).fill(clerk));
      let serial = 0;
      const operation: Operation = (done) => {
        const [clerk, key] = [free.pop() as Clerk, `key${serial++ % keys}`];
        (shape.call === "put" ? clerk.put(key, value) : clerk.get(key)).then(() => {
          free.push(clerk);
          done();
        }, fail);
      };
      return { name, pids: nodes.ids.map((id) => nodes.pid(id)), operation };
    }));
    if (shape.call === "put" && shape.clients === 1) {
      subjects.push({ name: "bare append", pids: bare.pids, operation: bare.append });
    }
    runs.push(...await measureShape(shape, subjects, seconds));
  }
  return runs;
}

function geometricMean(numbers: readonly number[]): number {
  return numbers.reduce((product, number) => product * number, 1) ** (1 / numbers.length);
}

/** Returns the cells of a subject. Both arrays have one run for each order. Ratios are `base` to `own`, turn by turn. */
function cellsOf(own: readonly Run[], base: readonly Run[]): (string | number)[] {
  const ratios = (of: (turn: Cost) => number): number[] =>
    own.map(({ turns }, order) => median(turns.map((turn, at) => of(base[order]?.turns[at] ?? turn) / of(turn))));
  const shown = (ratios: number[]): string =>
    `${shownNumber(geometricMean(ratios))} (${ratios.map(shownNumber).join(", ")})`;
  const metrics = ["perSecond", "p99Ms", "cpuMicroseconds", "clientCpuMicroseconds"] as const;
  return [
    geometricMean(own.map(({ coldPerSecond }) => coldPerSecond)),
    Math.min(...own.map(({ warmUpCalls }) => warmUpCalls)),
    ...metrics.map((metric) => geometricMean(own.map(({ turns }) => median(turns.map((turn) => turn[metric]))))),
    shown(ratios((turn) => turn.perSecond)),
    shown(ratios((turn) => turn.cpuMicroseconds + turn.clientCpuMicroseconds)),
  ];
}

/** Measures each shape on each version for `seconds` in all. The ratios compare the first version with each subject. */
export async function callsTable(versions: readonly Version[], seconds: number): Promise<Table> {
  const orders = versions.length === 1 ? [versions] : [versions, versions.toReversed()];
  const runs: Run[] = [];
  for (const order of orders) runs.push(...await measureInOrder(order, seconds / orders.length));
  const rows = shapes.flatMap((shape) => {
    const bySubject = Map.groupBy(runs.filter((run) => run.shape === shape), ({ name }) => name);
    const [base = []] = bySubject.values();
    return [...bySubject].map(([name, own]) => [shape.name, name, ...cellsOf(own, base)]);
  });
  return {
    title: "Calls, beside an earlier release",
    note: `three nodes on ${
      versions[0]?.options.program?.() ?? "Deno"
    }; medians of alternating turns; CPU time is per call; each order's ratio is in parentheses`,
    columns: [
      "load",
      "version",
      "cold calls/s",
      "warm-up calls",
      "calls/s",
      "p99 ms",
      "nodes' µs",
      "client's µs",
      "this code's speed",
      "and CPU time",
    ],
    rows,
  };
}

/** Measures each shape for `seconds`, and the time to start `trials` times but at most six. */
export async function releases({ seconds, trials }: Sizes): Promise<Findings> {
  const runtime = Deno.env.get("RUNTIME");
  const versions = [await load("this code", root, runtime)];
  const name = Deno.env.get("RELEASE") ?? Object.values(commits).at(-1) ?? "";
  const directory = await checkOut(name);
  if (directory === null) {
    console.error(`Skipping ${name}, which is not in the Git history; run: git fetch --unshallow`);
  } else versions.push(await load(name, directory, runtime));
  return { tables: [await startTable(versions, Math.min(trials, 6)), await callsTable(versions, seconds)], charts: [] };
}
