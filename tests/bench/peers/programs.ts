/**
 * Benchmarks three of the systems that Balsa is compared with: two Raft libraries and Redis. For these systems, a
 * separate program generates the load.
 *
 * The programs for the two Raft libraries are `canonical.c` and `hashicorp.go`, and Balsa's is `raft_server.ts`. Each
 * server in a library's cluster is a process with this command line:
 *
 *     PROGRAM DIRECTORY ID ADDRESS ADDRESS ADDRESS [SECONDS IN_FLIGHT…]
 *
 * ID is 1, 2 or 3 and says which ADDRESS is the process's own. The process that gets the optional arguments is the
 * leader. For each IN_FLIGHT value, the leader warms up for a tenth of SECONDS, measures for SECONDS, and prints the
 * line below. It exits after the last value.
 *
 *     IN_FLIGHT CALLS_A_SECOND MEDIAN_MS
 *
 * Redis ships with its own benchmark client.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { shellWord } from "../../../raft/common/errors/advice.ts";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { value } from "../load.ts";
import type { Measurement } from "../measure.ts";
import { outputOf, PeerProcesses } from "./processes.ts";

/** How long a library's cluster may take to elect its leader, in milliseconds. */
const startTimeoutMs = 20_000;

/** The result for one concurrency level, that is, for one number of calls in flight. */
export type Point = Pick<Measurement, "concurrency" | "perSecond" | "p50Ms">;

/** Compiles `canonical.c`. */
export function compileC(source: string, program: string): Promise<string> {
  return outputOf("cc", ["-O2", "-o", program, source, "-lraft", "-luv"]);
}

/** Compiles a Go program. Debian installs library sources in a GOPATH, so modules are turned off. */
export function compileGo(sources: string | string[], program: string): Promise<string> {
  const env = { GO111MODULE: "off", GOPATH: "/usr/share/gocode" };
  return outputOf("go", ["build", "-o", program, sources].flat(), { env });
}

/** Writes a script that runs `raft_server.ts`, without V8 flags, as an embedding program would. */
export function launcherOf(source: string, program: string): Promise<void> {
  const command = [Deno.execPath(), "run", "-A", "--no-config", source].map(shellWord).join(" ");
  return Deno.writeTextFile(program, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o700 });
}

/** Compiles a program, runs it as a three-node cluster, and returns the measurements that the leader prints. */
export async function measureLibrary(
  source: string,
  compile: (source: string, program: string) => Promise<unknown>,
  levels: readonly number[],
  seconds: number,
): Promise<Point[]> {
  await using processes = await PeerProcesses.create();
  const program = `${processes.directory}/program`;
  await compile(fileURLToPath(new URL(source, import.meta.url)), program);
  const addresses = freePorts(3).map((port) => `127.0.0.1:${port}`);
  const argumentsOf = async (id: number): Promise<string[]> => {
    const directory = `${processes.directory}/${id}`;
    await Deno.mkdir(directory);
    return [directory, `${id}`, ...addresses];
  };
  for (const id of [2, 3]) processes.start(program, await argumentsOf(id), { stderr: "inherit" });
  const leader = processes.start(program, [...await argumentsOf(1), `${seconds}`, ...levels.map(String)], {
    stdout: "piped",
    stderr: "inherit",
    signal: AbortSignal.timeout(Math.ceil(startTimeoutMs + 1_000 * seconds * (2 * levels.length + 4))),
  });
  const lines = (await new Response(leader.stdout).text()).trim().split("\n");
  if (!(await leader.status).success) {
    throw new Error(`Cannot measure ${source}: its leader failed or timed out`);
  }
  return lines.map((line) => {
    const [concurrency = NaN, perSecond = NaN, p50Ms = NaN] = line.split(" ").map(Number);
    return { concurrency, perSecond, p50Ms };
  });
}

/** Measures one Redis server that fsyncs its log before it replies. Each call in flight uses its own connection. */
export async function measureRedis(keys: number, levels: readonly number[], seconds: number): Promise<Point[]> {
  await using processes = await PeerProcesses.create();
  const [port = 0] = freePorts(1);
  const settings = {
    port,
    bind: "127.0.0.1",
    dir: processes.directory,
    save: "",
    appendonly: "yes",
    appendfsync: "always",
    "auto-aof-rewrite-percentage": 0,
  };
  processes.start("redis-server", Object.entries(settings).flatMap(([name, setting]) => [`--${name}`, `${setting}`]));
  await until("Redis answers", () => outputOf("redis-cli", ["-p", `${port}`, "ping"]).then(() => true, () => false));
  const run = async (concurrency: number, calls: number): Promise<Point> => {
    const size = ["-c", `${concurrency}`, "-n", `${Math.max(concurrency, Math.round(calls))}`, "-r", `${keys}`];
    const command = ["SET", "key:__rand_int__", value];
    const [titles = [], cells = []] =
      (await outputOf("redis-benchmark", ["-p", `${port}`, ...size, "--csv", ...command]))
        .trim().split("\n").slice(-2).map((line) => line.slice(1, -1).split('","'));
    const column = (title: string): number => Number(cells[titles.indexOf(title)]);
    return { concurrency, perSecond: column("rps"), p50Ms: column("p50_latency_ms") };
  };
  const points: Point[] = [];
  for (const concurrency of levels) {
    // redis-benchmark takes a number of calls instead of a duration. The first run warms up and estimates the rate.
    const { perSecond } = await run(concurrency, 2_000 + 10 * concurrency);
    points.push(await run(concurrency, perSecond * seconds));
  }
  return points;
}
