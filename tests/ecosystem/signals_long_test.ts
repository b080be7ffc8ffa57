/**
 * A web app with `replicate()` reacts to a signal as it would without a node. Each cell of the table runs both programs,
 * and must name any difference. `SIGNAL_RUNTIMES=PATH,PATH` selects other executables of Deno, Node or Bun.
 */
import { assertEquals, assertMatch } from "@std/assert";
import { build, stop } from "npm:esbuild@0.25.12";
import { forNode } from "../../tools/targets.ts";
import { freePorts } from "../support/free_ports.ts";
import { Program } from "./program.ts";
import { type Cell, cells, listeners, requests } from "./signal_table.ts";

interface Runtime {
  readonly path: string;
  readonly version: string;
}

/** A program that has not ended this long after the signal counts as running on. */
const observationMs = 20_000;

const withNode = (timeoutMs: number | undefined): string => `
  import { replicate } from "../balsa.mjs";
  const node = await replicate({
    listen: "127.0.0.1:0", http: "127.0.0.1:0", dataDir: "data", shutdownTimeoutMs: ${timeoutMs},
    state: () => ({ visits: 0 }), commands: { visit: (state) => ++state.visits },
  });
  await node.call.visit();`;

const withoutNode = "const node = { call: { visit() {} }, async *follow() { await sleep(1e9); }, close() {} };";

const servers = {
  "deno serve": "",
  "Deno.serve": `
    const web = Deno.serve({ hostname: "127.0.0.1", port }, app.fetch);
    const stop = () => web.shutdown();`,
  "node:http": `
    const { createServer } = await import("node:http");
    const { fetch } = app;
    const web = createServer(async (request, response) => {
      response.setHeader("connection", "close");
      response.end(await (await fetch(request)).text());
    }).listen(port, "127.0.0.1");
    const stop = () => new Promise((resolve) => web.close(resolve));`,
};

function sourceOf([host, signal, listener, request, more]: Cell, hasNode: boolean, port: number, isDeno: boolean) {
  return `
    import process from "node:process";
    const port = ${port};
    const signal = "${signal === "an edit" ? "SIGTERM" : signal}";
    const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
    ${hasNode ? withNode(more?.timeoutMs) : withoutNode}
    const write = async (ms) => { await sleep(ms); await node.call.visit(); };
    const follow = async () => { for await (const _ of node.follow((state) => state.visits)); };
    const outcome = (work) => work.then(() => "answered", () => "failed");
    const answer = async (work) => new Response(await outcome(work));
    async function* chunks(work) { yield " "; yield await outcome(work); }
    const stream = (work) => new Response(ReadableStream.from(chunks(work)).pipeThrough(new TextEncoderStream()));
    const app = { fetch() { console.log("in flight"); return ${requests[request]}; } };
    ${servers[host]}
    let addLateListener = () => {};
    ${listeners[listener]}
    const ready = () => setTimeout(() => { addLateListener(); console.log("ready for the signal"); });
    if (${hasNode && isDeno}) {
      // Balsa's last step is to check who listens for SIGINT.
      const { removeSignalListener } = Deno;
      Deno.removeSignalListener = (...values) => {
        Deno.removeSignalListener = removeSignalListener;
        removeSignalListener(...values);
        ready();
      };
    } else ready();
    ${isDeno ? "export default app;" : ""}`;
}

async function start(stack: AsyncDisposableStack, dir: string, runtime: Runtime, cell: Cell, hasNode: boolean) {
  const [host, signal, , , more] = cell;
  const [port = 0] = freePorts(1);
  const cwd = await Deno.makeTempDir({ dir });
  const isDeno = runtime.version.startsWith("deno");
  await Deno.writeTextFile(`${cwd}/main.mjs`, sourceOf(cell, hasNode, port, isDeno));
  const subcommand = host === "deno serve" ? ["serve", "--host=127.0.0.1", `--port=${port}`] : ["run"];
  const watch = signal === "an edit" ? ["--watch"] : [];
  const words = isDeno ? [...subcommand, ...watch, more?.flags ?? "-RWNE"] : [];
  const app = stack.use(new Program([runtime.path, ...words, "main.mjs"], cwd, { PORT: `${port}` }));
  await app.prints("ready for the signal");
  await app.listens();
  return { app, file: `${cwd}/main.mjs` };
}

/** Edits the program, and describes what becomes of the watcher. */
async function observeEdit(app: Program, file: string): Promise<string> {
  await Deno.writeTextFile(file, `\nconsole.log("edited");`, { append: true });
  await app.until("a reload", () => app.output.includes("edited") || !app.isRunning);
  const outcome = app.isRunning ? "reloaded" : `exit ${await app.exit()}`;
  app.signal("SIGKILL");
  return outcome;
}

/** Sends the signal, and describes what becomes of the request and of the process. */
async function observe({ app, file }: { app: Program; file: string }, [, signal, , request]: Cell): Promise<string> {
  if (signal === "an edit") return await observeEdit(app, file);
  const response = request === "idle" ? null : app.fetch("/").then(({ text }) => text.trim(), () => "cut");
  if (response !== null) await app.prints("in flight");
  app.signal(signal);
  const end = await app.exit(observationMs).then((code) => `exit ${code}`, () => "runs on");
  app.signal("SIGKILL");
  const delay = app.printed.includes("its node closes now") ? ", node closed after 9 s" : "";
  return `${await response ?? "idle"}, ${end}${delay}`;
}

function differenceOf([host, , , , more]: Cell, { version }: Runtime): string | undefined {
  if (!version.startsWith("deno")) return more?.differsOnNode;
  // There, `deno serve` handles no signal, so the process ends at once.
  if (host === "deno serve" && version.startsWith("deno 2.7.")) return more?.differsOnOldServe;
  return more?.differs;
}

Deno.test("a web app reacts to signals as it would without a node", async (test) => {
  await using stack = new AsyncDisposableStack();
  const dir = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  await build({ ...forNode, entryPoints: ["raft/rsm/replicate/replicate.ts"], outfile: `${dir}/balsa.mjs` });
  await stop();

  // The programs start cell by cell, and wait for their timeouts side by side.
  const checks = new Map<string, Promise<void>>();
  for (const path of Deno.env.get("SIGNAL_RUNTIMES")?.split(",") ?? [Deno.execPath()]) {
    const version = (await new Program([path, "--version"], dir).succeeds()).replace(/ \(.*|\n/s, "");
    const runtime = { path, version };
    const isPortable = ([host, signal]: Cell): boolean => host === "node:http" && signal !== "an edit";
    for (const cell of version.startsWith("deno") ? cells : cells.filter(isPortable)) {
      const [started, reference] = await Promise.all([
        start(stack, dir, runtime, cell, true),
        start(stack, dir, runtime, cell, false),
      ]);
      const { app } = started;
      const difference = differenceOf(cell, runtime);
      const check = Promise.all([observe(started, cell), observe(reference, cell)]).then(([found, wanted]) => {
        assertEquals(found === wanted ? undefined : `${found} instead of ${wanted}`, difference, app.printed);
        const hasTimedOut = found.includes("exit 143") && !wanted.includes("exit 143");
        if (hasTimedOut) assertMatch(app.printed, /s after SIGTERM.*shutdownTimeoutMs/);
      });
      check.catch(() => {});
      const name = [version, ...cell.slice(0, 4), cell[4]?.timeoutMs, difference].filter(Boolean).join(" | ");
      checks.set(name, check);
    }
  }
  for (const [name, check] of checks) await test.step(name, () => check);
});
