/**
 * The CPU time of programs that make a call or two and exit, beside Deno KV. The environment variable `RUNTIME` may
 * name a Node or Bun, which then also runs the chunks of the release. The npm package has the same code.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { KvServer } from "../../../mod.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { inTurns, median } from "../measure.ts";
import { outputOf } from "../peers/processes.ts";
import { type Findings, shownRange } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const root = new URL("../../../", import.meta.url);
const onDeno = [Deno.execPath(), "run", "-qA", "--no-config", "--no-lock"];

/** A program's name and its command line. It runs in a new, empty directory. */
type Program = readonly [name: string, command: readonly string[]];

const denoKvSource = `const kv = await Deno.openKv("db");
  await kv.set(["k"], "v");
  if ((await kv.get(["k"])).value !== "v") throw new Error("wrong value");
  kv.close();`;

function embeddedSource(module: URL): string {
  return `import { KvServer } from "${module}";
    const server = await KvServer.start({ dataDir: "data", listen: "none" });
    const clerk = server.clerk();
    await clerk.put("k", "v");
    if (await clerk.get("k") !== "v") throw new Error("wrong value");
    await clerk.close();
    await server.close();`;
}

function clientSource(module: URL, address: string): string {
  return `import { Clerk } from "${module}";
    const clerk = new Clerk(["${address}"]);
    if (await clerk.get("k") !== "v") throw new Error("wrong value");
    await clerk.close();`;
}

/** Returns the path of a new module. */
function fileWith(source: string): string {
  const path = Deno.makeTempFileSync({ suffix: ".mjs" });
  Deno.writeTextFileSync(path, source);
  return path;
}

/** Builds the code of a release, and returns the path of its folder. */
async function buildCode(): Promise<string> {
  // The build needs esbuild from npm, which the other parts do not.
  const { buildCommand } = await import("../../../tools/npm.ts");
  const { buildReleaseModules } = await import("../../../tools/release_modules.ts");
  const folder = await Deno.makeTempDir();
  await buildReleaseModules(folder);
  await buildCommand(`${folder}/balsa.js`);
  await Deno.writeTextFile(`${folder}/package.json`, '{ "type": "module" }');
  return folder;
}

/** The first program is the baseline. */
function programsFor(release: string, address: string): Program[] {
  const built = (name: string): URL => pathToFileURL(`${release}/${name}`);
  const embedded = (module: URL): string => fileWith(embeddedSource(module));
  const client = (module: URL): string => fileWith(clientSource(module, address));
  const programs: Program[] = [
    ["Deno KV: set and get", [...onDeno, "--unstable-kv", fileWith(denoKvSource)]],
    ["embedded node: mod.ts of a release", [...onDeno, embedded(built("mod.ts"))]],
    ["embedded node: mod.js", [...onDeno, embedded(built("mod.js"))]],
    ["embedded node: sources", [...onDeno, embedded(new URL("mod.ts", root))]],
    ["client: client.ts of a release", [...onDeno, client(built("client.ts"))]],
    ["client: mod.js", [...onDeno, client(built("mod.js"))]],
    ["client: sources of /client", [...onDeno, client(new URL("kv/client/mod.ts", root))]],
    ["balsa get: balsa.js", [...onDeno, `${release}/balsa.js`, "get", "--servers", address, "k"]],
  ];
  const runtime = Deno.env.get("RUNTIME");
  if (runtime === undefined) return programs;
  return [
    ...programs,
    ["embedded node: on RUNTIME", [runtime, embedded(built("chunk-mod.js"))]],
    ["client: on RUNTIME", [runtime, client(built("chunk-client.js"))]],
  ];
}

/** Runs a command, and returns its elapsed time and its CPU time. Deno has no call for the times of a child. */
async function timesOf(command: readonly string[]): Promise<{ elapsedMs: number; cpuMs: number }> {
  const script = 'TIMEFORMAT="%3R %3U %3S"; { time "$@" >/dev/null 2>&3; } 3>&2 2>&1';
  const options = { cwd: await Deno.makeTempDir(), env: { LC_ALL: "C" } };
  const output = await outputOf("bash", ["-c", script, "bash", ...command], options);
  const [elapsedMs = NaN, userMs = NaN, systemMs = NaN] = output.split(" ").map((word) =>
    Math.round(1000 * Number(word))
  );
  return { elapsedMs, cpuMs: userMs + systemMs };
}

export async function shortPrograms({ trials }: Sizes): Promise<Findings> {
  const release = await buildCode();
  await using server = await KvServer.start({ listen: freeAddress(), dataDir: await Deno.makeTempDir(), onEvent() {} });
  await using clerk = server.clerk();
  await clerk.put("k", "v");

  const programs = programsFor(release, server.address);
  const results = await inTurns(programs, trials, ([, command]) => timesOf(command));
  const cpuMs = results.map((runs) => runs.map((run) => run.cpuMs));
  const elapsedMs = results.map((runs) => runs.map((run) => run.elapsedMs));
  const baselineMs = median(cpuMs[0] ?? []);
  return {
    tables: [{
      title: "Short programs",
      note: `an embedded node is new, and puts and gets; a client gets; warm caches; ${trials} alternating trials`,
      columns: ["", "ms", "CPU ms", "multiple of Deno KV's CPU"],
      rows: programs.map(([name], at) => [
        name,
        shownRange(elapsedMs[at] ?? []),
        shownRange(cpuMs[at] ?? []),
        median(cpuMs[at] ?? []) / baselineMs,
      ]),
    }],
    charts: [],
  };
}
