/** SIGTERM ends a program that embeds a node and exports a `fetch` handler, whichever release it was written for. */
import { assert, assertEquals } from "@std/assert";
import { freePorts } from "../support/free_ports.ts";
import { Program } from "./program.ts";

interface Case {
  /** Deno's subcommand and permissions. */
  readonly command?: string;
  /** Code that runs before Balsa listens for the signal, and after. Under `deno run`, `web` is the server. */
  readonly early?: string;
  readonly late?: string;
  /** A request is in flight, and takes this long. */
  readonly requestMs?: number;
  /** A request is in flight, and calls the node after the grace period. */
  readonly callsLate?: boolean;
  readonly usesNodeHttp?: boolean;
  readonly shutdownTimeoutMs?: number;
  /** Whether the server goes on accepting requests, which must then succeed. */
  readonly keepsServing?: boolean;
  /** Any exit code but 0 means that the timeout has ended the process. */
  readonly code: number;
}

const stopsOnce = `process.once("SIGTERM", () => web.shutdown());`;
const stops = `addSignalListener("SIGTERM", () => web.shutdown());`;
const interval = "setInterval(() => {}, 1000);";
const endlessMs = 1e9;

const cases: Record<string, Case> = {
  "no listener": { keepsServing: true, code: 143 },
  "no listener, all permissions": { command: "run -A", keepsServing: true, code: 143 },
  "no listener, node:http": { usesNodeHttp: true, keepsServing: true, code: 143 },
  "a listener stops the server": { early: stops, code: 0 },
  "a listener stops the server, all permissions": { command: "run -A", early: stops, code: 0 },
  "a one-time listener only logs": { early: `process.once("SIGTERM", console.log);`, keepsServing: true, code: 143 },
  "a lasting listener only logs": { early: `process.on("SIGTERM", console.log);`, keepsServing: true, code: 143 },
  "a one-time listener stops the server; an interval": { early: stopsOnce + interval, code: 143 },
  "a one-time listener stops the server; a stream": { early: stopsOnce, requestMs: endlessMs, code: 143 },
  "a listener exits at the second signal; a stream": {
    early: `let count = 0; process.on("SIGTERM", () => ++count === 1 ? web.shutdown() : Deno.exit(7));`,
    requestMs: endlessMs,
    code: 7,
  },
  "a listener sends the signal again, as signal-exit does": {
    command: "run -A",
    early: `process.once("SIGTERM", () => process.kill(process.pid, "SIGTERM"));`,
    code: 143,
  },
  "deno serve": { command: "serve -RWNES", code: 0 },
  "deno serve -A": { command: "serve -A", code: 0 },
  "deno serve; a request that needs the node": { command: "serve -RWNES", callsLate: true, code: 0 },
  "deno serve; an interval": { command: "serve -RWN", early: interval, code: 143 },
  "deno serve -A; a stream": { command: "serve -A", requestMs: endlessMs, code: 143 },
  "a long drain under deno serve": { command: "serve -RWNES", requestMs: 6_000, code: 0 },
  "a long drain, by an early listener": { early: stopsOnce, requestMs: 6_000, code: 0 },
  "a long drain, by a late listener": { late: stopsOnce, requestMs: 6_000, code: 0 },
  "a drain beyond the timeout, by a lasting listener": { early: stops, requestMs: 13_000, code: 0 },
  "a drain beyond the default timeout": { early: stopsOnce, requestMs: 13_000, shutdownTimeoutMs: Infinity, code: 0 },
};

function sourceOf(
  { command = "run", early = "", late = "", requestMs, shutdownTimeoutMs, usesNodeHttp }: Case,
): string {
  return `
    import { createServer } from "node:http";
    import process from "node:process";
    import { replicate } from "${import.meta.resolve("../../raft/rsm/replicate/replicate.ts")}";
    const node = await replicate({
      listen: "127.0.0.1:0", http: "127.0.0.1:0", dataDir: "data", shutdownTimeoutMs: ${shutdownTimeoutMs},
      state: () => ({ visits: 0 }), commands: { visit: (state) => ++state.visits },
    });
    async function* slowBody() {
      yield "begun, ";
      await new Promise((resolve) => setTimeout(resolve, ${requestMs}));
      yield "drained";
    }
    const app = {
      async fetch({ url }) {
        if (url.endsWith("/slow")) return new Response(ReadableStream.from(slowBody()).pipeThrough(new TextEncoderStream()));
        console.log(url);
        if (url.endsWith("/late")) await new Promise((resolve) => setTimeout(resolve, 1000));
        return Response.json(await node.call.visit());
      },
    };
    const { fetch } = app;
    const answer = async (request, response) => response.end(await fetch(request).then((got) => got.text(), String));
    const web = ${command.startsWith("run")} && (${usesNodeHttp}
      ? createServer(answer).listen(+Deno.args[0], "127.0.0.1")
      : Deno.serve({ hostname: "127.0.0.1", port: +Deno.args[0] }, app.fetch));
    const { addSignalListener } = Deno;
    ${early}
    Deno.addSignalListener = (...values) => {
      addSignalListener(...values);
      if (!new Error().stack.includes("host_process")) return;
      Deno.addSignalListener = addSignalListener;
      setTimeout(() => { ${late} console.log("Balsa listens"); });
    };
    export default app;`;
}

async function start(stack: AsyncDisposableStack, given: Case, port: number): Promise<Program> {
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  await Deno.writeTextFile(`${cwd}/main.js`, sourceOf(given));
  const words = (given.command ?? "run -RWNES").split(" ");
  if (words[0] === "serve") words.push("--host=127.0.0.1", `--port=${port}`);
  const app = stack.use(new Program([Deno.execPath(), ...words, "main.js", `${port}`], cwd, { PORT: `${port}` }));
  await app.listens();
  assertEquals((await app.fetch("/")).text, "1");
  await app.prints("Balsa listens");
  return app;
}

async function terminate(
  app: Program,
  { requestMs, callsLate, keepsServing, code }: Case,
  port: number,
): Promise<void> {
  const slow = requestMs === undefined ? null : await fetch(`http://127.0.0.1:${port}/slow`);
  const body = slow?.text().catch(() => "cut");
  const late = callsLate ? app.fetch("/late") : null;
  if (late !== null) await app.prints("/late");
  app.signal("SIGTERM");
  if (late !== null) assertEquals((await late).text, "2");
  if (keepsServing) assertEquals((await app.fetch("/late")).text, "2");
  assertEquals(await app.exit(30_000), code, app.printed);
  if (slow !== null) assertEquals(await body, code === 0 ? "begun, drained" : "cut");
  if (code !== 0) assert(app.printed.includes("s after SIGTERM"), app.printed);
}

Deno.test("SIGTERM ends a web app, and lets it drain", async (test) => {
  await using stack = new AsyncDisposableStack();
  // The programs start one by one, and wait for their timeouts side by side.
  const outcomes = new Map<string, Promise<void>>();
  for (const [name, given] of Object.entries(cases)) {
    const [port = 0] = freePorts(1);
    const outcome = terminate(await start(stack, given, port), given, port);
    outcome.catch(() => {});
    outcomes.set(name, outcome);
  }
  for (const [name, outcome] of outcomes) await test.step(name, () => outcome);
});
