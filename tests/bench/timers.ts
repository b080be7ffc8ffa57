/**
 * Measures how long the timers of `context.after()` block the event loop of a `replicate()` node, which delays its
 * heartbeats. Usage: `timers.ts TIMERS ENTRIES`. TIMERS defaults to 100,000. If ENTRIES is given, the program also
 * migrates a ReplicatedMap of that size in batches.
 *
 * For each phase it prints the longest stall of the event loop. Three nodes share this process, so that stall is an
 * upper bound for each node.
 *
 * @module
 */
import { replicate, type ReplicatedContext, ReplicatedMap } from "../../mod.ts";
import { realClock, sleep } from "../../raft/ports/clock.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { phasesOf } from "./stalls.ts";

const [timers = 100_000, entries = 0] = Deno.args.map(Number);
const perCall = 100;

const state = () => ({ fired: 0, old: new ReplicatedMap<number, number>(), next: new ReplicatedMap<number, number>() });
type State = ReturnType<typeof state>;

const commands = {
  schedule(_: State, { from, to, atMs }: { from: number; to: number; atMs: number }, context: ReplicatedContext): void {
    for (let at = from; at < to; at++) context.after(atMs - context.clusterTimeMs, "fire", at, { key: `seat ${at}` });
  },
  fire: (state: State) => ++state.fired,
  fill({ old }: State, from: number): void {
    for (let at = from; at < Math.min(entries, from + 1000); at++) old.set(at, at);
  },
  convert({ old, next }: State, _: unknown, context: ReplicatedContext): void {
    let left = 1000;
    for (const [key, value] of old) {
      if (left-- === 0) return context.after(0, "convert");
      next.set(key, 100 * value);
      old.delete(key);
    }
  },
};

const directory = await Deno.makeTempDir({ prefix: "balsa-timers-" });
const peers = Object.fromEntries(freePorts(3).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));

function startNode(id: string, version: number) {
  const migrate = (_state: State, _from: number, context: ReplicatedContext): void => context.after(0, "convert");
  const node = { id, listen: peers[id] ?? "", peers, dataDir: `${directory}/${id}`, onEvent() {} };
  return replicate({ ...node, state, commands, version, migrate });
}

let nodes = await Promise.all(Object.keys(peers).map((id) => startNode(id, 1)));

function app(): (typeof nodes)[number] {
  return nodes.find((node) => node.status().role === "leader") ?? nodes[0] as (typeof nodes)[number];
}

async function restart(version: number): Promise<void> {
  await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
  nodes = await Promise.all(Object.keys(peers).map((id) => startNode(id, version)));
  await Promise.all(nodes.map((node) => node.read(() => null, { timeoutMs: 120_000 })));
}

const phase = phasesOf(() => app().status().term);

async function scheduleAll(atMs: number): Promise<void> {
  for (let from = 0; from < timers; from += perCall) {
    await app().call.schedule({ from, to: Math.min(timers, from + perCall), atMs });
  }
}

function reach(what: string, condition: (state: Readonly<State>) => boolean): Promise<void> {
  return until(what, () => app().read(condition), { timeoutMs: 600_000 });
}

try {
  await app().read(() => null);
  await phase("idle, without timers", () => sleep(realClock, 1000));
  const startedMs = Date.now();
  await phase(`schedule ${timers} timers`, () => scheduleAll(startedMs + 3_600_000));
  const dueMs = Date.now() + 2 * (Date.now() - startedMs);
  await phase("replace them, all due at once", () => scheduleAll(dueMs));
  await phase("idle, while they are pending", () => sleep(realClock, dueMs - Date.now()));
  await phase("run them", () => reach("the timers", ({ fired }) => fired === timers));
  if (entries > 0) {
    for (let from = 0; from < entries; from += 1000) await app().call.fill(from);
    await restart(2);
    await phase(`migrate ${entries} entries`, () => reach("the migration", ({ next }) => next.size === entries));
  }
} finally {
  await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
  await Deno.remove(directory, { recursive: true });
}
