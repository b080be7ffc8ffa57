/**
 * Measures how long the jobs of `context.after()` take, and how long they block the event loop of a `replicate()` node,
 * which delays its heartbeats. Usage: `timers.ts TIMERS ENTRIES`. TIMERS defaults to 100,000, and there are a tenth as
 * many effects. If ENTRIES is given, the program also migrates a ReplicatedMap of that size in batches.
 *
 * For each phase it prints the longest stall of the event loop. Three nodes share this process, so that stall is an
 * upper bound for each node.
 *
 * @module
 */
import { replicate, type ReplicatedContext, ReplicatedMap } from "../../mod.ts";
import { realClock, sleep } from "../../raft/common/ports/clock.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { phasesOf } from "./stalls.ts";

const [timers = 100_000, entries = 0] = Deno.args.map(Number);
const perCall = 100;
const effects = Math.ceil(timers / 10 / perCall) * perCall;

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
  send(_: State, atMs: number, context: ReplicatedContext): void {
    for (let at = 0; at < perCall; at++) context.after(atMs - context.clusterTimeMs, "mail", at);
  },
};

function convert({ old, next }: State): "more" | undefined {
  for (const [key, value] of old.entries({ limit: 1000 })) {
    next.set(key, 100 * value);
    old.delete(key);
  }
  return old.size > 0 ? "more" : undefined;
}

const directory = await Deno.makeTempDir({ prefix: "balsa-timers-" });
const peers = Object.fromEntries(freePorts(3).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));

function startNode(id: string, version: number) {
  const node = { id, listen: peers[id] ?? "", peers, dataDir: `${directory}/${id}`, onEvent() {} };
  return replicate({
    ...node,
    state,
    commands,
    effects: { mail() {} },
    version,
    ...version > 1 && { migrations: { 2: convert } },
  });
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
  const effectsMs = Date.now() + (dueMs - startedMs) / 5;
  for (let sent = 0; sent < effects; sent += perCall) await app().call.send(effectsMs);
  await sleep(realClock, effectsMs - Date.now());
  const areDone = (): boolean => app().status().figures.effects === undefined;
  await phase(`run ${effects} effects`, () => until("the effects", areDone, { timeoutMs: 600_000 }));
  if (entries > 0) {
    for (let from = 0; from < entries; from += 1000) await app().call.fill(from);
    await restart(2);
    await phase(`migrate ${entries} entries`, () => reach("the migration", ({ next }) => next.size === entries));
  }
} finally {
  await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
  await Deno.remove(directory, { recursive: true });
}
