/**
 * `deno task test:runtimes [--seeds N] [--only PATTERN]`: tests the same sources on all supported runtimes, including
 * their oldest supported versions, and in Chromium.
 *
 * The package is built and installed as a user would install it. The runtimes are installed from the npm registry. Each
 * runtime runs the programs from the documentation and the suites in `contracts.ts`. It also runs a cluster whose nodes
 * are killed under load. Next, the task runs a cluster whose nodes switch to another runtime at every start. Finally,
 * it checks that each simulation seed produces the same trace on all runtimes. `--only` selects runtimes by a regular
 * expression, such as `"bun 1"`.
 *
 * @module
 */
import { build, type Plugin } from "npm:esbuild@0.28.2";
import { Clerk, KvServer, replicate } from "../../mod.ts";
import { oldestDeno } from "../../raft/server/open.ts";
import { RealFileSystem } from "../../raft/common/platform/real_file_system.ts";
import { runCrashCampaign } from "../campaigns/crash_campaign.ts";
import { archiveOf, lastRelease } from "../releases/releases.ts";
import { avoidingDefaultPort } from "../support/default_port.ts";
import { freePorts } from "../support/free_ports.ts";
import { CommandLine, runProgram } from "../support/command_line.ts";
import { until } from "../support/until.ts";
import { bundleSuites } from "./bundle_suites.ts";
import { chromium, runInChromium } from "./chromium.ts";
import type { Commands, Counter } from "./unclosed_handles.ts";
import { traceHashes } from "./seeds.ts";
import { buildPackage } from "../../tools/npm.ts";
import { forBrowser, forNode, oldest, root } from "../../tools/targets.ts";
import { TestCertificates } from "../support/certificates.ts";
import { bookmarksPages } from "../docs/guide_blocks.ts";

/** A JavaScript runtime. */
interface Runtime {
  readonly name: string;
  readonly program: string;
}

const work = await Deno.makeTempDir({ prefix: "balsa-runtimes-" });

/** The path of each runtime's executable within its npm package. */
const programs = { node: "bin/node", bun: "bin/bun.exe", deno: "deno" };
const allVersions: readonly (readonly [kind: keyof typeof programs, version: string])[] = [
  ["deno", oldestDeno],
  ["deno", Deno.version.deno],
  ["node", oldest.node],
  ["node", "latest"],
  ["bun", oldest.bun],
  ["bun", "latest"],
];
const only = new RegExp(Deno.args.includes("--only") ? Deno.args[Deno.args.indexOf("--only") + 1] ?? "" : "");
const versions = allVersions.filter((version) => only.test(version.join(" ")));
const runtimes = versions.map(([kind, version]): Runtime & { readonly source: string } => ({
  name: `${kind} ${version}`,
  program: `${work}/${kind}-${version}`,
  source: `npm:${kind}@${version}`,
}));
const certificates = await TestCertificates.make();
let problems = 0;

function record(name: string, isGood: boolean, text: string): void {
  if (!isGood) problems++;
  console.log(`${isGood ? "ok    " : "FAILED"} ${name}: ${text}`);
}

/**
 * Runs a program in the work directory. Returns its standard output and error, without the log lines about bootstrap.
 */
async function run(program: string, ...args: string[]): Promise<{ success: boolean; text: string }> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args, cwd: work, stdin: "null" }).output();
  const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  return { success, text: text.replace(/^\S+ (?:info|warn) n\d (?:waiting|founded): .*\n?/gm, "").trim() };
}

/** Makes programs import the installed package instead of the sources. */
const asUsers: Plugin = {
  name: "as users",
  setup: ({ onResolve }) => onResolve({ filter: /\/mod\.ts$/ }, () => ({ path: "@balsa/balsa", external: true })),
};

/** The node key is written to a file when its module loads. A page cannot do that, and runs no scenario that needs it. */
const withoutKeyFile: Plugin = {
  name: "without the key file",
  setup: ({ onLoad }) =>
    onLoad({ filter: /support[\\/]node_key\.ts$/ }, () => ({ contents: 'export const nodeKey = "";' })),
};

async function install(): Promise<void> {
  await buildPackage(`${work}/balsa.tgz`);
  await Deno.writeTextFile(`${work}/package.json`, JSON.stringify({ private: true, type: "module" }));
  const packages = runtimes.map(({ source }, at) => `runtime${at}@${source}`);
  const installed = await run("npm", "install", "--no-fund", "--no-audit", "./balsa.tgz", ...packages);
  if (!installed.success) throw new Error(`Cannot install the package and the runtimes:\n${installed.text}`);
  for (const [at, { program }] of runtimes.entries()) {
    const kind = versions[at]?.[0] ?? "node";
    // A wrapper script gives all runtimes the same command line: a module, followed by its arguments.
    const command = `${work}/node_modules/runtime${at}/${programs[kind]}${kind === "deno" ? " run --quiet -A" : ""}`;
    await Deno.writeTextFile(program, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
  }
  await bundleSuites(["contracts.ts", "seeds.ts"], work);
  // The bundled scenarios look for the last release beside their own file.
  await Deno.mkdir(`${work}/${lastRelease}`);
  await Deno.copyFile(archiveOf(lastRelease, "bundle.js.gz"), `${work}/${lastRelease}/bundle.js.gz`);
  await build({
    ...forNode,
    entryPoints: [
      "tests/runtimes/node.ts",
      "tests/runtimes/queue.ts",
      "tests/runtimes/speed.ts",
      "tests/runtimes/unclosed_handles.ts",
    ],
    outdir: work,
    plugins: [asUsers],
  });
  await build({
    ...forBrowser,
    entryPoints: ["tests/runtimes/seeds.ts"],
    outfile: `${work}/seeds_in_a_page.js`,
    plugins: [withoutKeyFile, ...forBrowser.plugins ?? []],
  });
}

/**
 * Returns the example programs of a documentation page, except those that need Deno. `prints` is a program's expected
 * output, taken from the comments after its `console.log` calls.
 */
function programsOf(
  page: string,
): { readonly code: string; readonly language: string; readonly prints: string }[] {
  // The blocks of this page, and of those that continue it, are one program.
  const isContinued = page === "docs/modelling.md";
  const pages = isContinued ? bookmarksPages() : [page];
  const text = pages.map((path) => Deno.readTextFileSync(new URL(path, root))).join("");
  const joined = isContinued ? text.replace(/^```\n.*?^```ts\n/gms, "") : text;
  return [...joined.matchAll(/^```([jt]s)\n(.*?)^```/gms)]
    .map(([, language = "", code = ""]) => ({
      code,
      language,
      prints: [...code.matchAll(/console\.log.*\/\/ (.*)/g)].map(([, output]) => output).join("\n"),
    }))
    .filter(({ code }) => !/\bDeno\./.test(code));
}

/** Strips quotes, commas and spaces, because runtimes use them differently when printing an object. */
function normalize(text: string): string {
  return text.replace(/['",\s]/g, "");
}

async function tryRuntime(runtime: Runtime): Promise<void> {
  const { name, program } = runtime;
  for (const page of ["docs/install.md", "README.md", "docs/queues.md", "docs/modelling.md"]) {
    const programs = programsOf(page);
    if (programs.length === 0) record(name, false, `${page} has no program that runs without Deno`);
    for (const { code, language, prints } of programs) {
      await Deno.writeTextFile(`${work}/example.${language}`, avoidingDefaultPort(code));
      const { text } = await run(program, `example.${language}`);
      record(name, normalize(text) === normalize(prints), `a program from ${page} prints ${text.replace(/\s+/g, " ")}`);
      await Deno.remove(`${work}/data`, { recursive: true }).catch(() => {});
    }
  }
  const contracts = await run(program, "contracts.js", certificates.directory, ...freePorts(3).map(String));
  await Deno.remove(`${work}/cluster`, { recursive: true }).catch(() => {});
  record(name, contracts.success, `contracts, state machines, tokens, TLS and HTTP: ${contracts.text}`);
  const queue = await run(program, "queue.js");
  record(name, queue.text === "done", `a queue with retries, a timeout and a restart: ${queue.text}`);
  await tryLock(runtime);
  await tryDirectoryOfDeno(runtime);
  await tryUnclosedHandles(runtime);
  await killNodes(name, () => program);
}

/** Checks that a program that never closes its clients exits promptly, unless it has an active watch. */
async function tryUnclosedHandles({ name, program }: Runtime): Promise<void> {
  const [store = "", state = ""] = freePorts(2).map((port) => `127.0.0.1:${port}`);
  const node = (listen: string) => ({
    id: "n1",
    listen,
    peers: { n1: listen },
    dataDir: `${work}/${listen}`,
    onEvent: () => {},
  });
  const commands: Commands = { visit: (counter) => ++counter.visits };
  await using _server = await KvServer.start(node(store));
  await using _counter = await replicate({ ...node(state), state: (): Counter => ({ visits: 0 }), commands });
  await using clerk = new Clerk([store]);
  const { text } = await run(program, "unclosed_handles.js", "idle", store, state);
  record(name, text === "done", `a program that closes nothing exits: ${text}`);
  let isOver = false;
  const watching = run(program, "unclosed_handles.js", "watch", store, state).finally(() => isOver = true);
  for (; !isOver; await new Promise((resolve) => setTimeout(resolve, 700))) await clerk.put("step", "done");
  const watched = (await watching).text.replace(/\s+/g, " ");
  record(name, watched === "watching done", `a program with an active watch keeps running: ${watched}`);
}

/** Checks that the lock on a data directory works in both directions between Deno and this runtime. */
async function tryLock({ name, program }: Runtime): Promise<void> {
  const dataDir = `${work}/locked`;
  const settings = JSON.stringify({ id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" }, dataDir });
  const fileSystem = new RealFileSystem(dataDir);
  await fileSystem.prepare();
  const lock = await fileSystem.lock();
  const { text } = await run(program, "node.js", settings);
  record(
    name,
    text.includes(`held by process ${Deno.pid}`),
    "this runtime cannot open a directory that Deno has locked",
  );
  lock[Symbol.dispose]();
  const holder = new Deno.Command(program, { args: ["node.js", settings], cwd: work, stdin: "null" }).spawn();
  await until("the lock", () => Deno.readTextFileSync(`${dataDir}/lock`).trim() === String(holder.pid));
  const refusal = await fileSystem.lock().then(() => "", String);
  record(
    name,
    refusal.includes(`held by process ${holder.pid}`),
    "Deno cannot open a directory that this runtime has locked",
  );
  holder.kill("SIGKILL");
  await holder.status;
  await Deno.remove(dataDir, { recursive: true });
}

/** Checks that a data directory that Deno has created opens on this runtime, and on Deno again. */
async function tryDirectoryOfDeno({ name, program }: Runtime): Promise<void> {
  const [listen = ""] = freePorts(1).map((port) => `127.0.0.1:${port}`);
  const settings = { id: "n1", listen, peers: { n1: listen }, dataDir: `${work}/portable` };
  const append = async (value: string): Promise<string> => {
    await using clerk = new Clerk([listen], { timeoutMs: 20_000 });
    await clerk.append("path", value);
    return await clerk.get("path");
  };
  const appendOnDeno = async (): Promise<string> => {
    await using _server = await KvServer.start({ ...settings, onEvent: () => {} });
    return await append("deno;");
  };
  await appendOnDeno();
  {
    const args = ["node.js", JSON.stringify(settings)];
    await using _node = new Deno.Command(program, { args, cwd: work, stdin: "null", stdout: "null" }).spawn();
    await append("other;").catch(() => {});
  }
  const path = await appendOnDeno().catch(String);
  record(name, path === "deno;other;deno;", `a data directory moves here from Deno, and back: ${path}`);
  await Deno.remove(settings.dataDir, { recursive: true });
}

async function killNodes(name: string, program: () => string): Promise<void> {
  const commandLine = (settings: unknown): string[] => [`${work}/node.js`, JSON.stringify(settings)];
  const report = await runCrashCampaign({ kills: 10, powerLosses: 0, seed: 1, nodes: { program, commandLine } });
  const { kills, leaderKills, acknowledged } = report;
  const outcome = report.problems.length === 0 ? "none lost, history linearizable" : report.problems.join("; ");
  const text = `${kills} nodes killed, ${leaderKills} of them leaders, during ${acknowledged} writes: ${outcome}`;
  record(name, report.problems.length === 0, text);
}

/** Measures puts per second on each runtime in turn, and reports the best of three rounds. */
async function compareSpeed(): Promise<void> {
  const best = new Map<string, Record<string, number>>();
  for (let round = 0; round < 3; round++) {
    for (const [at, { name, program }] of runtimes.entries()) {
      const { success, text } = await run(program, "speed.js", `speed-${at}-${round}`, ...freePorts(3).map(String));
      if (!success) throw new Error(`Cannot measure the speed of ${name}:\n${text}`);
      // On a busy machine, the nodes also log warnings.
      const [result = "", ...logged] = text.split("\n");
      for (const line of logged) console.log(`       ${name}: ${line}`);
      const rates = best.get(name) ?? {};
      for (const [inFlight, puts] of Object.entries(JSON.parse(result))) {
        rates[inFlight] = Math.max(rates[inFlight] ?? 0, Number(puts));
      }
      best.set(name, rates);
    }
  }
  for (const [name, rates] of best) {
    console.log(
      `       ${name}: ${rates[1]} puts/s with 1 call in flight, ${rates[64]} with 64; nodes and client in one process`,
    );
  }
}

async function compareSeeds(count: number): Promise<void> {
  const program = (
    library: string,
    allowsScenarios: boolean,
  ): string => `const { traceHashes } = await import("${library}");
    const hashes = JSON.stringify(await traceHashes(${count}, ${allowsScenarios}));`;
  const compare = (name: string, hashes: string, expected: readonly string[]): void => {
    const isSame = hashes === JSON.stringify(expected);
    record(
      name,
      isSame,
      `${count} seeds of the simulation: ${isSame ? "same traces as on Deno" : `other traces: ${hashes}`}`,
    );
  };
  const expected = await traceHashes(count, true);
  await Deno.writeTextFile(
    `${work}/compare.js`,
    `${program("./seeds.js", true)} console.log(hashes); process.exit();`,
  );
  for (const { name, program: runtime } of runtimes) {
    const { text } = await run(runtime, "compare.js");
    compare(name, /^\[".*/m.exec(text)?.[0] ?? text, expected);
  }
  const isInstalled = (await new Deno.Command(chromium, { args: ["--version"] }).output().catch(() => null)) !== null;
  if (!isInstalled) return console.log(`       Chromium: skipped, because ${chromium} was not found; set CHROMIUM`);
  // The scenarios need node:crypto and Buffer, which a page does not have.
  const inPage = await runInChromium(`${work}/seeds_in_a_page.js`, `${program("./library.js", false)} send(hashes);`);
  compare("Chromium", inPage, await traceHashes(count, false));
}

async function main(): Promise<number> {
  try {
    const seeds = new CommandLine(Deno.args, { options: ["seeds", "only"] }).integer("seeds", 0) ?? 100;
    if (runtimes.length === 0) throw new Error(`No runtime matches ${only}`);
    await install();
    for (const runtime of runtimes) await tryRuntime(runtime);
    let starts = 0;
    await killNodes("All three in turn", () => runtimes[starts++ % runtimes.length]?.program ?? "");
    await compareSpeed();
    await compareSeeds(seeds);
  } finally {
    await Deno.remove(work, { recursive: true });
  }
  return problems > 0 ? 1 : 0;
}

if (import.meta.main) await runProgram("Usage: deno task test:runtimes [--seeds N] [--only PATTERN]", main);
