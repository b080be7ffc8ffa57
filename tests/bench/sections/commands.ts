/**
 * The commands of a `ReplicatedStateMachine` in three processes: through a follower and on the leader, and beyond the
 * capacity of a slow machine. Callers live in a node's process, so this module runs itself as each node, and takes its
 * orders as lines of JSON.
 *
 * @module
 */
import { createInterface } from "node:readline";
import { stdin } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { MembersClient, NotDoneError, ReplicatedStateMachine } from "../../../mod.ts";
import { sourceOf } from "../../../raft/rsm/machine/state_machine.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { inTurns, measure, median } from "../measure.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const trials = 4;
const fastCommand = "v".repeat(100);
const slowCommand = "slow";
const slowMs = 5;
const timeoutMs = 1_000;

/** How long an overload runs before it is measured. At 1.5 times the capacity, the queue is full after two timeouts. */
const fillMs = 3 * timeoutMs;

type Order =
  | { readonly seconds: number; readonly inFlight: number; readonly command: string }
  | { readonly seconds: number; readonly perSecond: number };

type Replica = ReplicatedStateMachine<string, void>;

export async function commands({ seconds }: Sizes): Promise<Findings> {
  await using stack = new AsyncDisposableStack();
  const directory = await Deno.makeTempDir();
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  const start = (id: string): Subprocess => {
    const args = [import.meta.url, id, JSON.stringify(peers), directory];
    return stack.use(new Subprocess([Deno.execPath(), "run", "-A", "--no-config", ...args], { stdin: "piped" }));
  };
  const nodes = { leader: start("n1"), follower: start("n2") };
  for (const node of [start("n3"), ...Object.values(nodes)]) await node.line();
  await new MembersClient(Object.values(peers)).lead("n1");

  const rates: number[][] = [];
  for (const inFlight of [256, 1]) {
    const order = { seconds: seconds / trials, inFlight, command: fastCommand };
    const results = await inTurns(Object.values(nodes), trials, (node) => ask(node, order));
    const [onLeader = NaN, onFollower = NaN] = results.map((result) => median(result.flat()));
    rates.push([inFlight, onLeader, onFollower, onFollower / onLeader]);
  }

  const [capacity = NaN] = await ask(nodes.leader, { seconds, inFlight: 32, command: slowCommand });
  const overloads: (string | number)[][] = [];
  for (const [name, node] of Object.entries(nodes)) {
    for (const load of [1.5, 4]) {
      const [done = NaN, ...rest] = await ask(node, { seconds, perSecond: load * capacity });
      overloads.push([name, load, done, done / capacity, ...rest]);
    }
  }
  return {
    tables: [{
      title: "Commands per second with forward",
      note: `three processes; commands of 100 bytes; medians of ${trials} interleaved trials`,
      columns: ["in flight", "on the leader", "through a follower", "share of the leader's"],
      rows: rates,
    }, {
      title: "A slow state machine under overload",
      note: `apply waits ${slowMs} ms, for a capacity of ${Math.round(capacity)} a second; timeout ${timeoutMs} ms`,
      columns: ["callers on", "load / capacity", "done / s", "share of capacity", "refusal p50 ms", "unknown"],
      rows: overloads,
    }],
    charts: [],
  };
}

async function ask(node: Subprocess, order: Order): Promise<number[]> {
  const writer = node.process.stdin.getWriter();
  await writer.write(new TextEncoder().encode(`${JSON.stringify(order)}\n`));
  writer.releaseLock();
  const line = await node.line();
  if (line === null) throw new Error(`A node has exited:\n${node.printed}`);
  return JSON.parse(line);
}

/** Returns the commands done per second, the median time to a refusal, and the number of unknown outcomes. */
async function overload(replica: Replica, perSecond: number, seconds: number): Promise<number[]> {
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  const endMs = fillMs + seconds * 1000;
  const refusalMs: number[] = [];
  let done = 0;
  let unknown = 0;
  const call = async (): Promise<void> => {
    const calledMs = elapsedMs();
    try {
      await replica.submit(slowCommand, { timeoutMs });
      if (elapsedMs() >= fillMs && elapsedMs() < endMs) done++;
    } catch (error) {
      if (error instanceof NotDoneError) refusalMs.push(elapsedMs() - calledMs);
      else unknown++;
    }
  };
  const calls: Promise<void>[] = [];
  while (elapsedMs() < endMs) {
    while (calls.length < perSecond * elapsedMs() / 1000) calls.push(call());
    await sleep(5);
  }
  await Promise.all(calls);
  return [done / seconds, median(refusalMs), unknown];
}

async function execute(replica: Replica, order: Order): Promise<number[]> {
  if ("perSecond" in order) return await overload(replica, order.perSecond, order.seconds);
  const { inFlight, seconds, command } = order;
  return [(await measure(inFlight, seconds, (done) => void replica.submit(command).then(done))).perSecond];
}

async function runNode(id: string, peers: Record<string, string>, directory: string): Promise<void> {
  await using replica: Replica = await ReplicatedStateMachine.start<string, void>({
    id,
    listen: peers[id] ?? "",
    peers,
    dataDir: `${directory}/${id}`,
    forward: true,
    onEvent: () => {},
    machine: {
      apply: (command) => command === slowCommand ? sleep(slowMs) : undefined,
      snapshot: () => sourceOf([]),
      restore: async (chunks) => void await Array.fromAsync(chunks),
    },
  });
  console.log("started");
  for await (const line of createInterface(stdin)) {
    console.log(JSON.stringify(await execute(replica, JSON.parse(line))));
  }
}

if (import.meta.main) {
  const [id = "", peers = "", directory = ""] = Deno.args;
  await runNode(id, JSON.parse(peers), directory);
}
