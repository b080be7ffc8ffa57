/**
 * The workloads that every system's queue runs, in a process of its own. That process reads a request from each line of
 * its standard input, and prints the result as a line of JSON. This module also runs on Node.
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { median } from "../measure.ts";

export const jobData = { text: "x".repeat(100) };

/** The slots of all workers together, and the adds in flight. */
export const slots = 64;

/** The pause after which a worker counts as idle, in milliseconds. */
const idleMs = 20;

/** A system's queue. */
export interface Subject {
  add(): Promise<unknown>;
  /** A durable write outside the queue. */
  put(): Promise<unknown>;
  /** Starts a worker, and returns the function that stops it. */
  work(handler: () => void, concurrency: number): () => Promise<void>;
  /** The number of claims that were attempted so far, if it is known. */
  readonly claims?: () => number;
}

export interface Load {
  readonly jobs: number;
  readonly workers?: number;
}

async function add(subject: Subject, { jobs }: Load): Promise<{ perSecond: number }> {
  const startMs = performance.now();
  let added = 0;
  await Promise.all(Array.from({ length: slots }, async () => {
    while (added++ < jobs) await subject.add();
  }));
  return { perSecond: 1000 * jobs / (performance.now() - startMs) };
}

/** Measures from the start of the workers to the start of the last job. */
async function work(subject: Subject, { jobs, workers = 1 }: Load) {
  const { claims = () => 0 } = subject;
  const claimsBefore = claims();
  const last = Promise.withResolvers<number>();
  let started = 0;
  const handler = (): void => {
    if (++started === jobs) last.resolve(performance.now());
  };
  const startMs = performance.now();
  const stops = Array.from({ length: workers }, () => subject.work(handler, slots / workers));
  const perSecond = 1000 * jobs / (await last.promise - startMs);
  Reflect.get(globalThis, "gc")?.();
  const heapMebibytes = process.memoryUsage().heapUsed / 2 ** 20;
  await Promise.all(stops.map((stop) => stop()));
  return { perSecond, heapMebibytes, claimsPerJob: (claims() - claimsBefore) / started };
}

/** Measures the time from the call of `add` to that of an idle worker's handler, in turns with a put. */
async function wake(subject: Subject, { jobs }: Load): Promise<{ startMs: number; putMs: number }> {
  let started = Promise.withResolvers<number>();
  const stop = subject.work(() => started.resolve(performance.now()), slots);
  const startsMs: number[] = [];
  const putsMs: number[] = [];
  for (let job = 0; job < jobs; job++) {
    await setTimeout(idleMs);
    started = Promise.withResolvers();
    const addedMs = performance.now();
    await subject.add();
    startsMs.push(await started.promise - addedMs);

    await setTimeout(idleMs);
    const sentMs = performance.now();
    await subject.put();
    putsMs.push(performance.now() - sentMs);
  }
  await stop();
  return { startMs: median(startsMs), putMs: median(putsMs) };
}

const workloads = { add, work, wake };

export type Workloads = typeof workloads;

/** Answers requests, and exits when they end. */
export async function serve(subject: Subject): Promise<never> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, load]: [keyof Workloads, Load] = JSON.parse(line);
    console.log(JSON.stringify(await workloads[name](subject, load)));
  }
  process.exit();
}
