/**
 * The benchmark's command line and workload sizes. The benchmark consists of parts, which `main.ts` lists.
 *
 * @module
 */
import { CommandLine } from "../support/command_line.ts";
import { allMixes, webAppLetter } from "./records/workloads.ts";

/** The workload sizes of the parts. */
export interface Sizes {
  /** How long each measurement takes, in seconds. */
  readonly seconds: number;
  /** The number of puts in the part "log-length", and the number of keys in the part "expiry". */
  readonly puts: number;
  /** The number of log entries of the node whose start-up is measured. */
  readonly entries: number;
  /** The maximum number of keys in a store. */
  readonly keys: number;
  /** The size of a value in the "steady" parts; 0 for the usual record of 1 kB. */
  readonly valueBytes: number;
  /** The TTL of each of Balsa's keys in those parts, in seconds; 0 for none. */
  readonly ttlSeconds: number;
  /** The maximum number of concurrent Clerks. The part "reconnects" has twice as many. */
  readonly clerks: number;
  /** The number of ten-byte appends to one key. The maximum is 100,000. */
  readonly appends: number;
  /** The cluster sizes to compare. The first size is the baseline. */
  readonly members: readonly number[];
  /** The amount of data written while a follower is down, or that an empty follower must receive, in mebibytes. */
  readonly missedMebibytes: number;
  /** Mebibytes of input for the MapReduce word count and for the large reduce task. */
  readonly textMebibytes: number;
  /** Mebibytes of values in the sharded store that a group joins. */
  readonly shardedMebibytes: number;
  /** The number of trials for each kind of leader failure, or for each system in a comparison. */
  readonly trials: number;
  /** The letters of the mixes that the part "mixes" runs. */
  readonly mixes: readonly string[];
  /** The groups and rows that the part "wide" runs. An empty list selects all. */
  readonly rows: readonly string[];
  /** The factor on the amounts of data in the part "wide". */
  readonly scale: number;
}

const mixLetters = [...allMixes.map((mix) => mix.letter), webAppLetter];

/** The default sizes. A run takes several minutes. */
export const defaultSizes: Sizes = {
  seconds: 3,
  puts: 1_000_000,
  entries: 1_000_000,
  keys: 100_000,
  valueBytes: 0,
  ttlSeconds: 0,
  clerks: 1000,
  appends: 100_000,
  members: [3, 5, 7],
  missedMebibytes: 64,
  textMebibytes: 256,
  shardedMebibytes: 1024,
  trials: 30,
  mixes: mixLetters,
  rows: [],
  scale: 1,
};

/** The sizes for a smoke test, which takes under a minute and gives rough results. */
export const quickSizes: Sizes = {
  seconds: 0.5,
  puts: 20_000,
  entries: 20_000,
  keys: 3_000,
  valueBytes: 0,
  ttlSeconds: 0,
  clerks: 50,
  appends: 5_000,
  members: [3, 5],
  missedMebibytes: 4,
  textMebibytes: 16,
  shardedMebibytes: 16,
  trials: 2,
  mixes: mixLetters,
  rows: [],
  scale: 0.05,
};

/** The sizes for a comparison with other systems. A trial takes minutes. Half of the trials run in reverse order. */
export const againstSizes: Sizes = { ...defaultSizes, seconds: 2, trials: 4 };

/** The systems that Balsa can be compared with. */
export const peerNames = ["canonical", "hashicorp", "etcd", "redis", "valkey"] as const;

/** The name of a system that Balsa can be compared with. */
export type PeerName = typeof peerNames[number];

/** The usage message of the benchmark. */
export const usage = `deno task bench [--quick] [--only PART,PART…] [--json FILE] [--html FILE]
                [--seconds N] [--puts N] [--entries N] [--keys N] [--clerks N] [--appends N] [--members 3,5,7]
                [--missed-mebibytes N] [--text-mebibytes N] [--sharded-mebibytes N] [--trials N] [--mixes A,B…]
deno task bench --against PEER,PEER… [--seconds N] [--trials N] [--json FILE] [--html FILE] [--chart FILE]
Peers: ${peerNames.join(", ")}, or all. The variable ETCD names another etcd than the one on the path.
The variable RUNTIME names a Node or Bun for the nodes of the part "releases",
and RELEASE another commit than the last release to compare with.
The parts "mixes", "steady", "steady-single", "steady-bulk" and "steady-recovery" store --keys records of 1 kB,
and also run RELEASE if it is set. The "steady" parts take --value-bytes N, and --ttl-seconds N, which omits the peers.
"steady-tables" grows the store and the table of Deno KV to --keys records, and "steady-map" a ReplicatedMap.
The part "short-programs" runs each program --trials times, and two of them also on RUNTIME.
The part "queue" fills a queue with five jobs for each of --keys. Its BullMQ needs Valkey, and Node 26 or later.
The part "collections" stores up to ten records for each of --keys. KVDEX may name the URL of a local kvdex.
The part "wide" takes --rows GROUP,GROUP.ROW… and --scale N, and runs its clients and embedded nodes on RUNTIME.
With DENO_TOKIO_EVENT_INTERVAL=61, nodes poll their sockets as Deno does by default.`;

/** The parsed command line. */
export interface BenchArguments {
  readonly sizes: Sizes;
  /** The parts to run. An empty list selects all parts. */
  readonly only: readonly string[];
  /** The systems to compare Balsa with, or null for no comparison. A comparison runs instead of the parts. */
  readonly against: readonly PeerName[] | null;
  /** The output files for the JSON results and the HTML report. */
  readonly json: string | undefined;
  readonly html: string | undefined;
  /** The output file for the SVG chart of a comparison. */
  readonly chart: string | undefined;
}

/** The options that take one number. */
const sizeOptions = [
  "seconds",
  "puts",
  "entries",
  "keys",
  "value-bytes",
  "ttl-seconds",
  "clerks",
  "appends",
  "missed-mebibytes",
  "text-mebibytes",
  "sharded-mebibytes",
  "trials",
  "scale",
] as const;

/** Parses the command line. Throws if it is invalid. */
export function benchArguments(args: readonly string[]): BenchArguments {
  const line = new CommandLine(args, {
    options: [...sizeOptions, "members", "mixes", "rows", "only", "against", "json", "html", "chart"],
    switches: ["quick"],
  });
  const [only, against, chart] = [line.string("only"), line.string("against"), line.string("chart")];
  if (chart !== undefined && against === undefined) {
    throw new Error(
      "Cannot use --chart without a comparison: add --against, or use --html for the charts of the parts",
    );
  }
  if (only !== undefined && against !== undefined) {
    throw new Error("Cannot use --only with --against: a comparison runs instead of the parts");
  }
  const base = line.has("quick") ? quickSizes : against === undefined ? defaultSizes : againstSizes;
  const number = (name: string, given: string | undefined, fallback: number): number => {
    if (given === undefined) return fallback;
    const value = Number(given);
    if (value > 0) return value;
    throw new Error(`Cannot run with --${name} ${given}: give a number above 0`);
  };
  const size = (name: typeof sizeOptions[number], fallback: number): number =>
    number(name, line.string(name), fallback);
  return {
    sizes: {
      seconds: size("seconds", base.seconds),
      puts: size("puts", base.puts),
      entries: size("entries", base.entries),
      keys: size("keys", base.keys),
      valueBytes: size("value-bytes", base.valueBytes),
      ttlSeconds: size("ttl-seconds", base.ttlSeconds),
      clerks: size("clerks", base.clerks),
      appends: Math.min(100_000, size("appends", base.appends)),
      members: line.string("members")?.split(",").map((count) => number("members", count, 3)) ?? base.members,
      missedMebibytes: size("missed-mebibytes", base.missedMebibytes),
      textMebibytes: size("text-mebibytes", base.textMebibytes),
      shardedMebibytes: size("sharded-mebibytes", base.shardedMebibytes),
      trials: size("trials", base.trials),
      mixes: line.string("mixes")?.split(",").map(readMix) ?? base.mixes,
      rows: line.string("rows")?.split(",") ?? base.rows,
      scale: size("scale", base.scale),
    },
    only: only?.split(",") ?? [],
    against: against === undefined ? null : readPeers(against),
    json: line.string("json"),
    html: line.string("html"),
    chart,
  };
}

function readMix(letter: string): string {
  if (mixLetters.includes(letter)) return letter;
  throw new Error(`Cannot run the mix "${letter}": use ${mixLetters.join(", ")}`);
}

function readPeers(text: string): readonly PeerName[] {
  const names = text === "all" ? peerNames : text.split(",");
  return names.map((name) => {
    const peer = peerNames.find((known) => known === name);
    if (peer !== undefined) return peer;
    throw new Error(`Cannot compare with "${name}": use ${peerNames.join(", ")}, or all`);
  });
}
