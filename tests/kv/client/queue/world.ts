/** Runs a test of a queue on one node, in virtual time. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/mod.ts";
import type { FailedJob, Queue, QueueCounts, QueueWorker, RunningJob, WorkOptions } from "../../../../kv/mod.ts";
import type { Simulation, SimulationOptions } from "../../../../raft/testing/mod.ts";
import { type AnyClerk, queueName, QueueStore } from "../../../simulation/queues/store.ts";
import { simulate } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";

export const never = (): Promise<never> => new Promise(() => {});
export const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at);

export function fail(): never {
  throw new Error("planned");
}

export function assertBetween(value: number, min: number, max: number): void {
  assert(value >= min && value <= max, `${value} is not between ${min} and ${max}`);
}

export class World {
  readonly simulation: Simulation;
  readonly store: QueueStore;
  /** The client on the machine "app", and its queue. */
  readonly clerk: AnyClerk;
  readonly queue: Queue;
  /** The attempts that the workers have started. */
  readonly runs: (RunningJob & { readonly atMs: number; readonly machine: string })[] = [];
  /** What they have passed to `onError`, as "ID: MESSAGE", or "worker: MESSAGE". */
  readonly errors: string[] = [];
  readonly #clerks = new Map<string, AnyClerk>();

  constructor(simulation: Simulation, store: QueueStore) {
    this.simulation = simulation;
    this.store = store;
    this.clerk = this.clerkOn("app");
    this.queue = this.clerk.queue(queueName);
  }

  /** The started attempts, as "ID#ATTEMPT". */
  get attempts(): string[] {
    return this.runs.map(({ id, attempt }) => `${id}#${attempt}`);
  }

  clerkOn(machine: string): AnyClerk {
    if (!this.#clerks.has(machine)) this.#clerks.set(machine, this.store.clerk(machine));
    return this.#clerks.get(machine)!;
  }

  /** Adds jobs whose data is their id. */
  async add(...ids: (string | number)[]): Promise<void> {
    await Promise.all(ids.map((id) => this.queue.add(id, { id: String(id) })));
  }

  work(handler: (job: RunningJob) => unknown = () => {}, options: WorkOptions = {}, machine = "w1"): QueueWorker {
    const onError: WorkOptions["onError"] = (error, job) =>
      this.errors.push(`${job?.id ?? "worker"}: ${(error as Error)?.message}`);
    return this.clerkOn(machine).queue(queueName).work((job) => {
      this.runs.push({ ...job, atMs: this.simulation.nowMs, machine });
      return handler(job);
    }, { onError, ...options });
  }

  /** Routes a machine's calls of `method` through `wrapper`, which receives their first argument as JSON. */
  intercept(
    machine: string,
    method: "txn" | "transaction" | "getMany" | "range" | "watch" | "lockState",
    wrapper: (call: () => unknown, request: string) => unknown,
  ): void {
    const clerk = this.clerkOn(machine);
    const original = clerk[method];
    const wrapped = (...args: unknown[]) =>
      wrapper(() => Reflect.apply(original, clerk, args), JSON.stringify(args[0]));
    Object.assign(clerk, { [method]: wrapped });
  }

  /** Returns a list that collects those arguments. */
  calls(method: Parameters<World["intercept"]>[1], machines = ["w1"]): string[] {
    const requests: string[] = [];
    for (const machine of machines) {
      this.intercept(machine, method, (call, request) => {
        requests.push(request);
        return call();
      });
    }
    return requests;
  }

  until(condition: () => boolean | Promise<boolean>): Promise<void> {
    const details = () => `${this.attempts.slice(-10)}; ${this.errors.slice(-3)}`;
    return until(String(condition), condition, { clock: this.simulation.clock, intervalMs: 50, details });
  }

  /** Waits until `count` attempts have started, and returns the last of them. */
  async started(count: number): Promise<World["runs"][number]> {
    await this.until(() => this.runs.length >= count);
    return this.runs[count - 1]!;
  }

  /** Waits until no job is queued or running. */
  drained(): Promise<void> {
    const range = { from: `${queueName}/@queued/`, to: `${queueName}/@workers/`, prefix: queueName };
    return this.until(async () => await this.clerk.count(range) === 0);
  }

  /** Returns the queue's keys, without its name, and their values. */
  async stored(folder = ""): Promise<Record<string, unknown>> {
    const prefix = `${queueName}/@`;
    const { entries } = await this.clerk.range({ prefix: prefix + folder });
    return Object.fromEntries(entries.map(({ key, value }) => [key.slice(prefix.length), value]));
  }

  /** Fills the store to its last byte, if less than `freeBytes`, a power of two, is free. */
  async fill(freeBytes = 2 ** 20): Promise<void> {
    for (let bytes = freeBytes / 2; bytes >= 1; bytes /= 2) {
      // One key would reach the limit of a value.
      const key = bytes < 2 ** 19 ? "{q}filler" : "{q}half";
      await this.clerk.append(key, "x".repeat(bytes)).catch(({ code }) => assertEquals(code, "storeFull"));
    }
    assertEquals((await assertRejects(() => this.queue.add(0), ClerkError)).code, "storeFull");
  }

  failed(): Promise<FailedJob[]> {
    return Array.fromAsync(this.queue.failed());
  }

  async assertCounts(expected: Partial<QueueCounts>): Promise<void> {
    assertEquals(await this.queue.counts(), { waiting: 0, delayed: 0, running: 0, failed: 0, ...expected });
  }
}

type Body = (world: World, simulation: Simulation) => Promise<void>;

export function inQueueWorld(
  body: Body,
  isSharded = false,
  options: Partial<SimulationOptions> = {},
): Promise<void> {
  const start = async (simulation: Simulation): Promise<World> => {
    const store = new QueueStore(simulation, 1, isSharded);
    await store.start();
    const world = new World(simulation, store);
    // Waits for the first election, and opens the session.
    await world.clerk.delete(queueName);
    return world;
  };
  return simulate({ ...options, start, limitMs: 300_000 }, body);
}

export function test(name: string, body: Body): void {
  Deno.test(`queue: ${name}`, () => inQueueWorld(body));
}

/** Registers the test for a Clerk and for a ShardClerk. */
export function testBoth(name: string, body: Body): void {
  test(name, body);
  slow.test(`sharded queue: ${name}`, () => inQueueWorld(body, true));
}
