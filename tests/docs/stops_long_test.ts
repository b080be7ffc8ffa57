/** Stops the app of "Who closes the node" in docs/frameworks.md, on three real instances under load. */
import { assert, assertEquals, assertGreater, assertLess } from "@std/assert";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Clerk, type WatchEvent } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { scaled } from "../support/scaled.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { nodeModule, nodeVariables, writeApp } from "./guide_app.ts";
import { blockOf } from "./guide_blocks.ts";

const all = [0, 1, 2];
const app = blockOf("frameworks", "scores.mjs");
const graceMs = Number(/graceMs: (\d+)/.exec(app)![1]);

/** Writes files to a new folder that can import Balsa, and returns its path. */
function install(stack: AsyncDisposableStack, files: Record<string, string>): string {
  const folder = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  writeApp(folder, files);
  return folder;
}

/** The guide's files. Jobs and elected work also print their steps, and a job takes `JOB_MS`. */
const files = {
  "balsa.mjs": nodeModule,
  "scores.mjs": app.replace("goals.work(", "workSlowly(") + `
    function workSlowly(handler) {
      goals.work(async (job) => {
        console.log("job", job.data, job.attempt);
        await new Promise((resolve) => setTimeout(resolve, Number(Deno.env.get("JOB_MS"))));
        await handler(job);
      });
    }`,
  "ticks.js": blockOf("locks", "work.js"),
  "work.js": `
    import { work as tick } from "./ticks.js";
    export async function work(clerk, lead) {
      const startMs = Date.now();
      console.log("leads");
      await tick(clerk, lead).finally(() => console.log("term", startMs, Date.now()));
    }`,
};

/** Three instances of the app. The first one's jobs outlast the minimum stay of a closing voter. */
class Instances {
  readonly nodes = freePorts(3).map((port) => `127.0.0.1:${port}`);
  readonly ports = freePorts(3);
  readonly #probes = freePorts(3).map((port) => `127.0.0.1:${port}`);
  readonly #stack: AsyncDisposableStack;
  readonly #folder: string;
  readonly #running: Subprocess[] = [];
  readonly #started: Subprocess[] = [];

  constructor(stack: AsyncDisposableStack) {
    this.#stack = stack;
    this.#folder = install(stack, files);
  }

  /** Returns the further words of each line that begins with `word`, from all processes so far. */
  lines(word: string): string[][] {
    return this.#started.flatMap((process) => linesOf(process, word));
  }

  async start(at: number): Promise<void> {
    const env = {
      NO_COLOR: "1",
      JOB_MS: at === 0 ? "1500" : "200",
      PORT: `${this.ports[at]}`,
      ...nodeVariables(at, this.nodes, this.#probes),
    };
    const process = new Subprocess([Deno.execPath(), "run", "-A", "scores.mjs"], { cwd: this.#folder, env });
    this.#running[at] = this.#stack.use(process);
    this.#started.push(process);
    await process.prints("Listening on");
    await process.until("readiness", async () => {
      const response = await fetch(`http://${this.#probes[at]}/readyz`);
      await response.text();
      return response.ok;
    });
  }

  async untilJobStarts(at: number): Promise<void> {
    const process = this.#running[at]!;
    const before = linesOf(process, "job").length;
    await process.until("a job", () => linesOf(process, "job").length > before);
  }

  /** Checks that the instance exits within the bound and prints no stack. Returns the milliseconds that it took. */
  async stop(at: number): Promise<number> {
    const process = this.#running[at]!;
    const startMs = performance.now();
    assertEquals(await process.stop("SIGTERM"), 0, process.printed);
    const tookMs = Math.round(performance.now() - startMs);
    assertLess(tookMs, graceMs + 2_000, `the stop took ${tookMs} ms: ${process.printed}`);
    assert(!/^\s+at /m.test(process.printed), process.printed);
    return tookMs;
  }
}

function linesOf({ output }: Subprocess, word: string): string[][] {
  return output.split("\n").slice(0, -1).map((line) => line.split(" "))
    .flatMap(([first, ...words]) => first === word ? [words] : []);
}

/** Calls `step` with 0, 1, 2, … until it is disposed of. The disposal throws the error of a step. */
function repeat(pauseMs: number, step: (count: number, signal: AbortSignal) => Promise<unknown>): AsyncDisposable {
  const stop = new AbortController();
  const loop = (async () => {
    for (let count = 0; !stop.signal.aborted; count++) {
      await step(count, stop.signal);
      await sleep(pauseMs);
    }
  })();
  loop.catch(() => {});
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await loop;
    },
  };
}

/** A browser that reads. Like an `EventSource`, it drops an incomplete message, and resumes by `Last-Event-ID`. */
class Reader {
  readonly events: WatchEvent[] = [];
  streams = 0;
  #lastId = "";

  /** Reads one stream to its end. */
  async read(port: number, signal: AbortSignal): Promise<void> {
    const headers = { "last-event-id": this.#lastId };
    const response = await fetch(`http://127.0.0.1:${port}`, { headers, signal }).catch(() => null);
    if (response === null) return;
    assertEquals(response.status, 200);
    this.streams++;
    const chunks = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    while (true) {
      const { value } = await chunks.read().catch(() => ({ value: undefined }));
      if (value === undefined) return;
      const messages = (rest + value).split("\n\n");
      rest = messages.pop()!;
      for (const message of messages) {
        this.#lastId = /^id: (.*)/m.exec(message)?.[1] ?? this.#lastId;
        this.events.push(...JSON.parse(/^data: (.*)/m.exec(message)?.[1] ?? "[]"));
      }
    }
  }

  /** Returns the keys and values of the puts under a prefix, in their order. */
  puts(prefix: string): { key: string; value: unknown }[] {
    return this.events.flatMap((event) => event.kind === "put" && event.key.startsWith(prefix) ? [event] : []);
  }
}

/** A browser that stops reading once its snapshot has begun to arrive. */
async function stall(port: number): Promise<Disposable> {
  const socket = connect(port, "127.0.0.1").on("error", () => {});
  socket.on("data", (chunk) => chunk.includes("padding") && socket.pause());
  socket.write("GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
  await until("the snapshot to begin", () => socket.isPaused());
  return { [Symbol.dispose]: () => void socket.destroy() };
}

function rangeOf(times: readonly number[]): string {
  return `${times.length} in ${Math.min(...times)} to ${Math.max(...times)} ms`;
}

Deno.test("scores.mjs: rolling restarts and stops of all lose no event and no attempt, and keep their bound", async () => {
  await using stack = new AsyncDisposableStack();
  const instances = new Instances(stack);
  await Promise.all(all.map((at) => instances.start(at)));
  const clerk = stack.use(new Clerk(instances.nodes, { timeoutMs: 60_000 }));
  // A snapshot of 8 MB fills the buffers of a loopback socket.
  for (let at = 0; at < 80; at++) await clerk.put(`scores/padding/${at}`, "x".repeat(100_000));

  const reader = new Reader();
  stack.use(repeat(50, (count, signal) => reader.read(instances.ports[count % 3]!, signal)));
  await until("the snapshot", () => reader.events.length > 0);

  const load = stack.use(new AsyncDisposableStack());
  const added: string[] = [];
  let count = 0;
  load.use(repeat(20, async () => count = await clerk.increment("scores/count")));
  load.use(repeat(20, async (at) => {
    // A small backlog keeps every worker busy.
    if (added.length > instances.lines("job").length + 3) return;
    const request = { method: "POST", body: `goal${at}` };
    const response = await fetch(`http://127.0.0.1:${instances.ports[at % 3]}`, request).catch(() => null);
    if (response === null) return;
    const text = await response.text();
    const isRefusedDuringStop = response.status === 503;
    if (isRefusedDuringStop) return;
    assertEquals(response.status, 200, text);
    added.push(request.body);
  }));

  const stalledMs: number[] = [];
  const rollingMs: number[] = [];
  const togetherMs: number[] = [];
  const untilLeader = (): Promise<void> =>
    until("a leader", () => instances.lines("leads").length > instances.lines("term").length);
  for (let round = 0; round < scaled(10); round++) {
    for (const at of all) {
      using browser = at === round % 3 ? await stall(instances.ports[at]!) : null;
      await untilLeader();
      await instances.untilJobStarts(at);
      (browser === null ? rollingMs : stalledMs).push(await instances.stop(at));
      await instances.start(at);
    }

    // Only the first instance's long job keeps the other two, whose votes it needs.
    using _browser = await stall(instances.ports[0]!);
    await untilLeader();
    await instances.untilJobStarts(0);
    const [firstMs = 0, ...othersMs] = await Promise.all(all.map((at) => instances.stop(at)));
    stalledMs.push(firstMs);
    togetherMs.push(...othersMs);
    await Promise.all(all.map((at) => instances.start(at)));
  }
  await load.disposeAsync();
  const goals = clerk.queue("queues/goals");
  await goals.drained();
  await clerk.put("scores/last", "");
  await until("the last event", () => reader.puts("scores/last").length > 0);

  assertGreater(Math.min(...stalledMs), graceMs - 100, "a browser has not stalled its web server");
  assertEquals(reader.events.filter(({ kind }) => kind === "snapshot").length, 1);
  const counted = reader.puts("scores/count").map(({ value }) => Number(value));
  assertEquals(counted, Array.from({ length: count }, (_, at) => at + 1));

  const jobs = instances.lines("job");
  const names = new Set(jobs.map(([name]) => name));
  assertEquals(await goals.counts(), { waiting: 0, delayed: 0, running: 0, failed: 0 }, "a job has failed");
  assertEquals(added.filter((name) => !names.has(name)), [], "these jobs never ran");
  assertEquals(jobs.filter(([, attempt]) => attempt !== "1"), [], "these jobs lost an attempt");
  assertEquals(jobs.length, names.size, "a job ran twice");
  assertEquals(
    reader.puts("scores/goal").map(({ key, value }) => `${key} ${value}`).sort(),
    [...names].map((name) => `scores/${name} 1`).sort(),
  );

  const terms = instances.lines("term").map((times) => times.map(Number)).sort(([one], [other]) => one! - other!);
  assert(terms.slice(1).every(([startMs], at) => startMs! >= terms[at]![1]!), "two leaders worked at once");

  console.log(
    `${reader.events.length} events in ${reader.streams} streams, ${jobs.length} jobs, ${terms.length} terms`,
  );
  console.log(`Stops: alone ${rangeOf(rollingMs)}; together ${rangeOf(togetherMs)}; stalled ${rangeOf(stalledMs)}`);
});

Deno.test("the guides' stops type check as TypeScript", async () => {
  await using stack = new AsyncDisposableStack();
  const imports = `
    import process from "node:process";
    import { server } from "./balsa.mjs";
    import { shutdown } from "./shutdown.mjs";`;
  const listenerOf = (file: string): string => /^process\.on\([^]*/m.exec(blockOf("frameworks", file))![0];
  const programs = {
    "scores.ts": app,
    "service.ts": blockOf("locks", "service.js"),
    "webhooks.ts": blockOf("queues", "webhooks.ts"),
    "live.ts": blockOf("replicate", "live.ts"),
    "express.ts": `${imports} declare const web: import("node:http").Server; ${listenerOf("express.mjs")}`,
  };
  const modules = { "bank.ts": blockOf("replicate", "bank.ts"), "shutdown.mjs": blockOf("frameworks", "shutdown.mjs") };
  const cwd = install(stack, { ...files, ...programs, ...modules });
  const check = stack.use(new Subprocess([Deno.execPath(), "check", "--quiet", ...Object.keys(programs)], { cwd }));
  assertEquals(await check.exit(600_000), 0, check.printed);
});
