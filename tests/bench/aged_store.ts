/**
 * One run of a program with an embedded store, for `sections/aged_start.ts`. Its argument is a {@link Run} as JSON. It
 * prints a {@link StartCost}, adds its writes, and ends.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import process from "node:process";
import type { KvStatus } from "../../mod.ts";
import type { Bundle } from "../releases/bundle.ts";

/** What a run does. */
export interface Run {
  /** The URL of a release's `mod.ts`; null for Deno KV. */
  readonly url: string | null;
  readonly directory: string;
  /** The members' addresses; empty for a single node. */
  readonly addresses: readonly string[];
  readonly keys: number;
  readonly valueBytes: number;
  readonly writes: number;
  readonly inFlight: number;
  readonly end: "close" | "kill";
  /** If set, the process runs only these members, until its standard input closes. */
  readonly hosts?: readonly number[];
}

/** The cost of a start up to the first answered write. */
export interface StartCost {
  /** The import of the library's sources, which the other times do not include. */
  readonly importMs: number;
  readonly ms: number;
  readonly cpuMs: number;
  readonly residentMiB: number;
}

interface Store extends AsyncDisposable {
  put(key: string, value: string): Promise<unknown>;
}

function startNode({ KvServer }: Bundle, { directory, addresses }: Run, at: number) {
  const dataDir = `${directory}/n${at}`;
  const listen = addresses[at];
  if (listen === undefined) return KvServer.start({ dataDir, listen: "none" });
  const peers = Object.fromEntries(addresses.map((address, at) => [`n${at}`, address]));
  return KvServer.start({ id: `n${at}`, listen, peers, dataDir, onEvent() {} });
}

function hasCaughtUp({ leader, lastApplied, commitIndex }: KvStatus): boolean {
  return leader !== null && lastApplied >= commitIndex;
}

async function openBalsa(release: Bundle, run: Run): Promise<Store> {
  const server = await startNode(release, run, 0);
  const clerk = server.clerk({ timeoutMs: 300_000 });
  await clerk.put("first", "");
  // Another member may have answered.
  while (run.addresses.length > 0 && !hasCaughtUp(server.status())) {
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  return {
    put: (key, value) => clerk.put(key, value),
    [Symbol.asyncDispose]: () => clerk.close().then(() => server.close()),
  };
}

async function openDenoKv({ directory }: Run): Promise<Store> {
  const kv = await Deno.openKv(`${directory}/kv`);
  await kv.set(["first"], "");
  return { put: (key, value) => kv.set([key], value), [Symbol.asyncDispose]: () => Promise.resolve(kv.close()) };
}

async function measureAndWrite(release: Bundle | null, run: Run, importMs: number): Promise<void> {
  const sinceMs = performance.now();
  const before = process.cpuUsage();
  await using store = release === null ? await openDenoKv(run) : await openBalsa(release, run);
  const ms = performance.now() - sinceMs;
  const { user, system } = process.cpuUsage(before);
  const residentMiB = process.memoryUsage.rss() / 2 ** 20;
  const cost: StartCost = { importMs, ms, cpuMs: (user + system) / 1000, residentMiB };
  console.log(JSON.stringify(cost));
  const value = "v".repeat(run.valueBytes);
  let written = 0;
  await Promise.all(Array.from({ length: run.inFlight }, async () => {
    while (written < run.writes) await store.put(`key${written++ % run.keys}`, value);
  }));
  if (run.end === "kill") Deno.kill(Deno.pid, "SIGKILL");
}

if (import.meta.main) {
  const run: Run = JSON.parse(Deno.args[0] ?? "");
  const sinceMs = performance.now();
  const release = run.url === null ? null : await import(run.url);
  if (run.hosts === undefined) await measureAndWrite(release, run, performance.now() - sinceMs);
  else {
    await Promise.all(run.hosts.map((at) => startNode(release, run, at)));
    await new Response(Deno.stdin.readable).text();
    Deno.exit();
  }
}
