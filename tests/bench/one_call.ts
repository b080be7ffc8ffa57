/**
 * Breaks down the latency of one put by hop, and compares it with a replicated append without Raft (`bare_append.ts`).
 * Usage: `one_call.ts [SECONDS]`. The kernel traces the system calls of the client and the three nodes on one clock, so
 * these processes need no instrumentation. Requires Linux on x86-64, `perf` and root.
 *
 * The hops are traced through the follower that acknowledges first. Their durations add up to the total latency.
 *
 * @module
 */
import { BareAppend } from "./bare_client.ts";
import { fail, LoadedCluster } from "./load.ts";
import { measure, type Operation } from "./measure.ts";

/** System call numbers. */
const sendto = 44;
const recvfrom = 45;
const fdatasync = 75;

/** The processes that take part in a call. */
interface Processes {
  readonly leader: number;
  readonly followers: readonly number[];
}

/** A system call. Its times are in microseconds. */
interface SystemCall {
  readonly pid: number;
  readonly number: number;
  readonly start: number;
  readonly end: number;
}

/**
 * The length of the warm-up, as a multiple of the measurement time. Like the measurement, the warm-up makes one call at
 * a time. A concurrent warm-up skews the result: right after two seconds with 64 calls in flight, a single put took 0.9
 * ms instead of 0.66 ms.
 */
const warmUps = 3;

type Kind = "code" | "network" | "fsync";

const hops: readonly (readonly [string, Kind])[] = [
  ["client to leader", "network"],
  ["leader: request to first send", "code"],
  ["leader to follower", "network"],
  ["follower: entry to fsync", "code"],
  ["follower: fsync", "fsync"],
  ["follower: fsync to answer", "code"],
  ["leader: rest of its own fsync", "fsync"],
  ["follower to leader", "network"],
  ["leader: answer to reply", "code"],
  ["leader to client", "network"],
  ["client: reply to next call", "code"],
];

/** Records the system calls of this process and the nodes while `operation` runs sequentially. */
async function trace({ leader, followers }: Processes, seconds: number, operation: Operation): Promise<SystemCall[]> {
  const file = await Deno.makeTempFile({ prefix: "balsa-perf-" });
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await new Deno.Command("perf", { args }).output();
    if (code !== 0) throw new Error(`Cannot run perf ${args[0]}: ${new TextDecoder().decode(stderr)}`);
    return new TextDecoder().decode(stdout);
  };
  try {
    const events = "raw_syscalls:sys_enter,raw_syscalls:sys_exit";
    const pids = [Deno.pid, leader, ...followers].join();
    const recorded = run("record", "-q", "-e", events, "-p", pids, "-o", file, "sleep", String(seconds));
    await measure(1, seconds, operation);
    await recorded;
    return systemCalls(await run("script", "-i", file, "-F", "pid,tid,time,event,trace"));
  } finally {
    await Deno.remove(file);
  }
}

function systemCalls(text: string): SystemCall[] {
  const line = /^\s*(\d+)\/(\d+)\s+([\d.]+):\s+raw_syscalls:sys_(enter|exit):\s+NR (\d+)/gm;
  const enteredAt = new Map<string, number>();
  const calls: SystemCall[] = [];
  for (const [, pid, thread, time, phase, number] of text.matchAll(line)) {
    const key = `${thread} ${number}`;
    const us = 1e6 * Number(time);
    const start = enteredAt.get(key);
    if (phase === "enter") enteredAt.set(key, us);
    else if (start !== undefined) calls.push({ pid: Number(pid), number: Number(number), start, end: us });
  }
  return calls.sort((one, other) => one.start - other.start);
}

/**
 * Returns the duration of each hop of one call. The call starts at time `from`, and the next call starts at time `to`.
 * Returns null if a hop is missing.
 */
function hopsOf(calls: readonly SystemCall[], from: number, to: number, processes: Processes): number[] | null {
  const { leader, followers } = processes;
  const all = calls.filter(({ start, end }) => end >= from && start < to);
  const after = (us: number, pid: number, number: number) =>
    all.find((call) => call.pid === pid && call.number === number && call.start >= us);
  const request = all.find((call) => call.pid === leader && call.number === recvfrom && call.end > from);
  const sent = after(request?.end ?? to, leader, sendto);
  const own = after(sent?.end ?? to, leader, fdatasync);
  const paths = followers.flatMap((pid) => {
    const entry = all.find((call) => call.pid === pid && call.number === recvfrom && call.end > (sent?.start ?? to));
    const sync = after(entry?.end ?? to, pid, fdatasync);
    const answer = after(sync?.end ?? to, pid, sendto);
    return entry === undefined || sync === undefined || answer === undefined ? [] : [{ entry, sync, answer }];
  }).sort((one, other) => one.answer.start - other.answer.start);
  const reply = all.findLast((call) => call.pid === Deno.pid && call.number === recvfrom);
  const replied = all.findLast((call) =>
    call.pid === leader && call.number === sendto && call.start < (reply?.end ?? 0)
  );
  const heard = all.findLast((call) =>
    call.pid === leader && call.number === recvfrom && call.end < (replied?.start ?? 0)
  );
  const [first] = paths;
  if (!request || !sent || !own || !first || !reply || !replied || !heard) return null;
  const { entry, sync, answer } = first;
  const times = [from, request.end, sent.start, entry.end, sync.start, sync.end, answer.start];
  times.push(Math.min(heard.end, Math.max(answer.start, own.end)), heard.end, replied.start, reply.end, to);
  const durations = times.slice(1).map((time, at) => time - (times[at] ?? 0));
  return durations.every((us) => us >= 0) ? durations : null;
}

/** Returns the mean duration of each hop, over the calls whose latency is in the interquartile range. */
async function average(processes: Processes, seconds: number, operation: Operation): Promise<number[]> {
  const calls = await trace(processes, seconds, operation);
  const starts = calls.filter(({ pid, number }) => pid === Deno.pid && number === sendto).map(({ start }) => start);
  let first = 0;
  const found: number[][] = [];
  for (const [at, from] of starts.entries()) {
    const to = starts[at + 1];
    if (to === undefined) break;
    // Skip the system calls that started more than 5 ms before `from`. They are assumed to have returned by then.
    while ((calls[first]?.start ?? from) < from - 5_000) first++;
    const last = calls.findIndex(({ start }, position) => position >= first && start >= to);
    const durations = hopsOf(calls.slice(first, last), from, to, processes);
    if (durations !== null) found.push(durations);
  }
  const total = (durations: readonly number[]): number => durations.reduce((sum, us) => sum + us, 0);
  const sorted = found.sort((one, other) => total(one) - total(other));
  const middle = sorted.slice(Math.floor(sorted.length / 4), Math.ceil(3 * sorted.length / 4));
  if (middle.length < 100) {
    throw new Error(
      `Cannot compute the averages: only ${middle.length} of ${starts.length} calls are usable, and 100 are needed`,
    );
  }
  return hops.map((_, at) => middle.reduce((sum, durations) => sum + (durations[at] ?? 0), 0) / middle.length);
}

async function ofBareAppend(seconds: number): Promise<number[]> {
  await using bare = await BareAppend.start();
  await measure(1, warmUps * seconds, bare.append);
  const [leader = 0, ...followers] = bare.pids;
  return await average({ leader, followers }, seconds, bare.append);
}

async function ofBalsa(seconds: number): Promise<number[]> {
  await using cluster = await LoadedCluster.start();
  const operation = cluster.puts(10_000);
  await measure(1, warmUps * seconds, operation);
  const leader = cluster.nodes.pid(await cluster.nodes.leader());
  return await average({ leader, followers: cluster.pids.filter((pid) => pid !== leader) }, seconds, operation);
}

if (import.meta.main) {
  const seconds = Number(Deno.args[0] ?? 2);
  const [bare, balsa] = [await ofBareAppend(seconds).catch(fail), await ofBalsa(seconds).catch(fail)];
  const show = (name: string, one: number, other: number): void =>
    console.log(
      `${name.padEnd(32)}${Math.round(one).toString().padStart(12)}${Math.round(other).toString().padStart(12)}`,
    );
  console.log(`${"µs".padEnd(32)}${"bare append".padStart(12)}${"Balsa".padStart(12)}`);
  for (const [at, [name]] of hops.entries()) show(name, bare[at] ?? 0, balsa[at] ?? 0);
  const sum = (durations: readonly number[], kind?: Kind): number =>
    durations.reduce((all, us, at) => all + (kind === undefined || hops[at]?.[1] === kind ? us : 0), 0);
  for (const kind of ["fsync", "network", "code"] as const) show(`all ${kind}`, sum(bare, kind), sum(balsa, kind));
  show("all", sum(bare), sum(balsa));
}
