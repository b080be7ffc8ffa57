/**
 * A simulation driven by one seed: virtual time, machines with disks, and a network between the machines. Each machine
 * runs one process, which can be killed, paused and restarted; the machine's disk and clock outlive the process.
 *
 * A single call to a real clock, timer or random number generator would make a run nondeterministic. So while a
 * simulation runs, a guard replaces these global functions with functions that throw an error. The error says what to
 * use instead.
 *
 * @module
 */
import process from "node:process";
import type { Platform } from "../server/platform.ts";
import { type Clock, sleep } from "../common/ports/clock.ts";
import type { CrashPolicy } from "./disk_directory.ts";
import { Incarnation, type LifeState } from "./incarnation.ts";
import type { NetworkProfile } from "./network_links.ts";
import type { CostModel } from "./processor.ts";
import { Scheduler } from "./scheduler.ts";
import { SeededRandom } from "./seeded_random.ts";
import { SimulatedClock, SimulatedTime } from "./simulated_clock.ts";
import { type DiskProfile, SimulatedDisk } from "./simulated_disk.ts";
import { SimulatedFileSystem } from "./simulated_file_system.ts";
import { SimulatedNetwork } from "./simulated_network.ts";
import { Trace } from "./trace.ts";
import { checks } from "./checks.ts";
import { replaceGlobals } from "./simulated_globals.ts";

/** Options of a {@link Simulation}. */
export interface SimulationOptions {
  /** The seed of all random numbers. The same seed gives the same run. */
  readonly seed: number | string;
  /** Properties of the network. */
  readonly network?: Partial<NetworkProfile>;
  /** Default properties of all disks. {@link MachineProfile.disk} overrides them for one machine. */
  readonly disk?: Partial<DiskProfile>;
  /** Makes work take virtual time, and limits the work in one turn of an event loop. By default work is free. */
  readonly cost?: CostModel;
  /** Whether the trace also records the events as human-readable lines. */
  readonly record?: boolean;
  /**
   * If true (the default), calling a real clock, timer or random number generator throws an error while the simulation
   * runs.
   */
  readonly guard?: boolean;
}

/** Thrown when a simulation fails to finish or to reach a condition within its time limit. */
export class SimulationError extends Error {
  /** The class name, for logs. */
  override readonly name = "SimulationError";
}

/** A simulation. Disposing of it kills all processes. */
export class Simulation implements Disposable {
  /** The seed. */
  readonly seed: number | string;
  /** Virtual time. */
  readonly scheduler: Scheduler;
  /** The trace of the run. Two runs with the same seed have the same `trace.hash`. */
  readonly trace: Trace;
  /** The root random number generator. Call `random.stream(name)` to get an independent generator for your own code. */
  readonly random: SeededRandom;
  /** The network between the machines, with its faults. */
  readonly network: SimulatedNetwork;
  /** The clock for the code that drives the simulation. It does not drift, and killing a process does not affect it. */
  readonly clock: Clock;
  /** What work costs, or undefined if it is free. */
  readonly cost: CostModel | undefined;
  readonly #processes = new Map<string, SimulatedProcess>();
  readonly #disk: Partial<DiskProfile>;
  readonly #guard: boolean;

  /** Starts at time 0, without machines. */
  constructor(options: SimulationOptions) {
    checks.simulation.assert("new Simulation()", options);
    this.seed = options.seed;
    this.cost = options.cost;
    this.trace = new Trace({ record: options.record === true });
    this.scheduler = new Scheduler(this.trace);
    this.random = new SeededRandom(options.seed);
    this.network = new SimulatedNetwork(this.scheduler, this.trace, this.random.stream("network"), options.network);
    this.clock = new SimulatedClock(
      this.scheduler,
      new SimulatedTime(this.scheduler),
      new Incarnation(this.scheduler, "driver", 0),
    );
    this.#disk = options.disk ?? {};
    this.#guard = options.guard ?? true;
  }

  /** Virtual time in milliseconds. */
  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  /** All machines, in the order of their creation. */
  get processes(): readonly SimulatedProcess[] {
    return [...this.#processes.values()];
  }

  /** Returns the machine with that name, creating it with `profile` on first use. */
  process(name: string, profile: MachineProfile = {}): SimulatedProcess {
    checks.machine.assert("process()", profile);
    let process = this.#processes.get(name);
    if (process === undefined) {
      const merged = { ...profile, disk: { ...this.#disk, ...profile.disk } };
      process = new SimulatedProcess(this, name, this.#processes.size + 1, merged);
      this.#processes.set(name, process);
    }
    return process;
  }

  /** Resolves after `delayMs` of virtual time. Await the returned promise inside {@link run}. */
  sleep(delayMs: number): Promise<void> {
    return sleep(this.clock, delayMs);
  }

  /**
   * Calls `main`, runs the simulation until `main` has finished, and returns the result of `main`. Rejects with
   * {@link SimulationError} after `timeoutMs` of virtual time (an hour by default), or if no event is left.
   */
  async run<T>(main: () => Promise<T>, options: { readonly timeoutMs?: number } = {}): Promise<T> {
    checks.run.assert("run()", options);
    const timeoutMs = options.timeoutMs ?? 3_600_000;
    // The result is wrapped in an object. TypeScript ignores assignments in callbacks, so it would narrow a plain
    // variable to null.
    const result: { settled: PromiseSettledResult<T> | null } = { settled: null };
    const start = (): void => {
      main().then(
        (value) => {
          result.settled = { status: "fulfilled", value };
        },
        (reason) => {
          result.settled = { status: "rejected", reason };
        },
      );
    };
    this.scheduler.after(0, start);
    const outcome = await this.#run(() => result.settled !== null, this.nowMs + timeoutMs);
    const { settled } = result;
    if (settled === null) throw this.#stuck(outcome === "idle", "the end of the run", timeoutMs);
    if (settled.status === "rejected") throw settled.reason;
    return settled.value;
  }

  /** Runs for `durationMs` of virtual time. */
  async runFor(durationMs: number): Promise<void> {
    await this.#run(() => false, this.nowMs + durationMs);
  }

  /**
   * Runs until the condition holds. The condition is checked before every event. Rejects with {@link SimulationError}
   * after `timeoutMs` of virtual time. `what` describes the condition in the error message.
   */
  async runUntil(condition: () => boolean, timeoutMs: number, what = "the condition"): Promise<void> {
    const outcome = await this.#run(condition, this.nowMs + timeoutMs);
    if (outcome !== "stopped") throw this.#stuck(outcome === "idle", what, timeoutMs);
  }

  /** Kills all processes. Promises that depend on them stay pending. */
  [Symbol.dispose](): void {
    for (const process of this.#processes.values()) process.kill();
  }

  async #run(shouldStop: () => boolean, untilMs: number): Promise<"stopped" | "timeLimit" | "idle"> {
    using _errors = catchUnhandled((error) => this.scheduler.fail(error));
    if (this.#guard) raiseGuard();
    try {
      return await this.scheduler.run(shouldStop, untilMs);
    } finally {
      if (this.#guard) lowerGuard();
    }
  }

  #stuck(isIdle: boolean, what: string, timeoutMs: number): SimulationError {
    const reason = isIdle ? "no event is left" : `${timeoutMs} ms of virtual time have passed`;
    return new SimulationError(
      `Cannot reach ${what}: ${reason}. Seed ${this.seed}, time ${this.nowMs.toFixed(3)} ms, trace ${this.trace.hash}`,
    );
  }
}

/** Heap limit of every simulated process. This is V8's default on most machines. */
const heapLimitBytes = 4 * 1024 ** 3;

/** How a process is killed. */
export type KillOptions =
  /** Like `kill -9`: the operating system closes the process's connections and keeps all its writes, synced or not. */
  | { readonly kind: "process" }
  /**
   * The machine loses power and stops sending. `disk` decides which unsynced changes survive, and defaults to `random`.
   */
  | { readonly kind: "power"; readonly disk?: CrashPolicy };

/** Properties of a machine. */
export interface MachineProfile {
  /** Local milliseconds per millisecond of virtual time; 1 by default. */
  readonly clockRate?: number;
  /** Number of milliseconds by which the wall clock is ahead of the correct time; 0 by default. */
  readonly wallOffsetMs?: number;
  /** Properties of the disk. */
  readonly disk?: Partial<DiskProfile>;
}

/** A machine and its process. */
export class SimulatedProcess {
  /** Name of the machine and of the process. */
  readonly name: string;
  /** The machine's disk. */
  readonly disk: SimulatedDisk;
  /** The machine's clock, which can drift or jump. */
  readonly time: SimulatedTime;
  readonly #simulation: Simulation;
  readonly #number: number;
  #incarnation: Incarnation | null = null;
  #lives = 0;

  /** Used by {@link Simulation.process}. */
  constructor(simulation: Simulation, name: string, number: number, profile: MachineProfile) {
    this.#simulation = simulation;
    this.#number = number;
    this.name = name;
    const { scheduler, trace, random } = simulation;
    this.time = new SimulatedTime(scheduler, { rate: profile.clockRate ?? 1, wallOffsetMs: profile.wallOffsetMs ?? 0 });
    this.disk = new SimulatedDisk(scheduler, trace, random.stream(`disk/${name}`), number, profile.disk);
  }

  /** The state of the process. A process that has never been started is `dead`. */
  get state(): LifeState {
    return this.#incarnation?.state ?? "dead";
  }

  /** Whether the process is running or paused. */
  get isAlive(): boolean {
    return this.#incarnation?.isAlive === true;
  }

  /** Number of times the process has been started. */
  get lives(): number {
    return this.#lives;
  }

  /** The units of work that the process has done since it last started; 0 without {@link SimulationOptions.cost}. */
  get workUnits(): number {
    return this.#incarnation?.workUnits ?? 0;
  }

  /**
   * Starts the process. Pass the returned platform to the node or client that runs in the process. Throws if the
   * process is already alive.
   */
  start(): Platform {
    if (this.isAlive) throw new Error(`Cannot start process ${this.name}: it is ${this.state}; kill it first`);
    const { scheduler, random, network, cost } = this.#simulation;
    const life = ++this.#lives;
    const incarnation = new Incarnation(scheduler, `${this.name}#${life}`, this.#number * 1_000 + life, cost);
    this.#incarnation = incarnation;
    this.#note("start");
    return {
      clock: new SimulatedClock(scheduler, this.time, incarnation),
      random: random.stream(`process/${this.name}/${life}`),
      network: network.endpoint(this.name, incarnation),
      fileSystem: (directory) => new SimulatedFileSystem(this.disk, directory, incarnation),
      heapLimitBytes,
    };
  }

  /**
   * Kills the process immediately: its timers do not fire, it neither sends nor receives, and its disk operations and
   * promises stay pending. Does nothing if it is already dead.
   */
  kill(options: KillOptions = { kind: "process" }): void {
    checks.kill.assert("kill()", options);
    if (!this.isAlive) return;
    this.#note(`kill (${options.kind})`);
    this.#incarnation?.kill(options.kind);
    if (options.kind === "power") this.disk.crash(options.disk ?? "random");
  }

  /** Pauses the process like SIGSTOP: time continues, and the process's events are deferred. */
  pause(): void {
    this.#note("pause");
    this.#incarnation?.pause();
  }

  /** Reverses {@link pause}. */
  resume(): void {
    this.#note("resume");
    this.#incarnation?.resume();
  }

  /**
   * Starves the event loop, as a busy program on Deno does: timers run, but the process accepts connections and reads
   * bytes only once in `pollIntervalMs`. The fault ends with an interval of 0, or with the process.
   *
   * @internal
   */
  starve(pollIntervalMs: number): void {
    this.#note(pollIntervalMs === 0 ? "polls at once" : `polls every ${Math.round(pollIntervalMs)} ms`);
    this.#incarnation?.starve(pollIntervalMs);
  }

  #note(what: string): void {
    const { trace, scheduler } = this.#simulation;
    trace.mixText(this.name);
    trace.mixText(what);
    trace.line(scheduler.nowMs, `${this.name}: ${what}`);
  }
}

/** Thrown when a real clock, timer or source of randomness is used inside a simulation. */
export class RealWorldError extends Error {
  /** The class name, for logs. */
  override readonly name = "RealWorldError";
}

interface Forbidden {
  readonly owner: object;
  readonly name: string;
  readonly label: string;
  readonly instead: string;
}

const forbidden: readonly Forbidden[] = [
  { owner: globalThis, name: "setTimeout", label: "setTimeout", instead: "Clock.after" },
  { owner: globalThis, name: "setInterval", label: "setInterval", instead: "Clock.after" },
  { owner: globalThis, name: "fetch", label: "fetch", instead: "Network.connect" },
  { owner: AbortSignal, name: "timeout", label: "AbortSignal.timeout", instead: "Clock.after and an AbortController" },
  { owner: Date, name: "now", label: "Date.now", instead: "Clock.wallMs" },
  { owner: performance, name: "now", label: "performance.now", instead: "Clock.monotonicMs" },
  { owner: Math, name: "random", label: "Math.random", instead: "Random.next" },
  { owner: crypto, name: "getRandomValues", label: "crypto.getRandomValues", instead: "Random.next" },
  { owner: crypto, name: "randomUUID", label: "crypto.randomUUID", instead: "Random.next" },
];

/** Returns a `Date` that cannot read the current time. */
function dateWithoutNow(real: DateConstructor): DateConstructor {
  const refuse = refusal("Date without arguments", "Clock.wallMs");
  return new Proxy(real, {
    construct: (target, args, newTarget) => args.length === 0 ? refuse() : Reflect.construct(target, args, newTarget),
    apply: refuse,
  });
}

function refusal(label: string, instead: string): () => never {
  return () => {
    throw new RealWorldError(`Cannot call ${label} in a simulation: use the platform's ${instead} instead`);
  };
}

let depth = 0;
let replaced: Disposable | null = null;

/**
 * Enables the guard against real clocks, timers and randomness. Calls may be nested, and each call needs a matching
 * {@link lowerGuard}.
 */
export function raiseGuard(): void {
  if (depth++ > 0) return;
  const refusals = forbidden.map(({ owner, name, label, instead }) => [owner, name, refusal(label, instead)] as const);
  replaced = replaceGlobals([...refusals, [globalThis, "Date", dateWithoutNow(Date)]]);
}

/** Reverses one {@link raiseGuard}. */
export function lowerGuard(): void {
  if (--depth > 0) return;
  replaced?.[Symbol.dispose]();
  replaced = null;
}

/**
 * Calls `onError` for every unhandled error and rejection, until the returned object is disposed of. Deno and browsers
 * report unhandled errors and rejections as global events; Node and Bun report them on `process`.
 */
function catchUnhandled(onError: (error: unknown) => void): Disposable {
  if (typeof Deno === "undefined" && process.versions.node !== undefined) {
    process.on("unhandledRejection", onError);
    process.on("uncaughtException", onError);
    return {
      [Symbol.dispose](): void {
        process.off("unhandledRejection", onError);
        process.off("uncaughtException", onError);
      },
    };
  }
  const onRejection = (event: PromiseRejectionEvent): void => {
    event.preventDefault();
    onError(event.reason);
  };
  const onException = (event: ErrorEvent): void => {
    event.preventDefault();
    onError(event.error);
  };
  globalThis.addEventListener("unhandledrejection", onRejection);
  globalThis.addEventListener("error", onException);
  return {
    [Symbol.dispose](): void {
      globalThis.removeEventListener("unhandledrejection", onRejection);
      globalThis.removeEventListener("error", onException);
    },
  };
}
