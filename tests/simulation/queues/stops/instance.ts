/**
 * One process of the app in the scenario "stops", from its start to its exit. It serves requests, takes part in an
 * election, and takes turns with the others under a lock. If the app has a queue, requests add jobs, and it runs a worker.
 *
 * @module
 */
import { ClerkError, type Lead } from "../../../../kv/mod.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import type { KillOptions, SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { Violation } from "../../checks/violation.ts";
import type { Counters } from "../../reports/counters.ts";
import { type AnyClerk, queueName, type QueueStore } from "../store.ts";
import type { Holders } from "./holders.ts";
import type { Host, Jobs } from "./jobs.ts";
import type { Round } from "./round.ts";

/** The hash tag puts them into the group that fails over. */
export const lockName = `${queueName}lock`;
export const electionName = `${queueName}election`;

/** How much longer than `graceMs` a close may take, in milliseconds. */
const overrunMs = 2_000;

/** An instance of an idle app leaves within this many milliseconds. */
const idleStayMs = 1_000;

/** Work of this many milliseconds outlasts each close. */
const endlessMs = 6_000;

/** What the instances share. */
export interface App {
  readonly simulation: Simulation;
  readonly counters: Counters;
  readonly random: SeededRandom;
  readonly store: QueueStore;
  readonly jobs: Jobs;
  readonly holders: Holders;
  readonly hasQueue: boolean;
  /** Whether requests arrive. */
  readonly hasVisitors: boolean;
}

export class Instance implements Host {
  readonly machine: string;
  readonly clerk: AnyClerk;
  readonly #app: App;
  /** The embedded server, or else the Clerk. */
  readonly #closable: Pick<AnyClerk, "close">;
  readonly #signalled = new AbortController();
  readonly #exited = Promise.withResolvers<void>();
  /** The requests, and the work under the lock, for `waitFor`. */
  readonly #tasks = new Set<Promise<void>>();
  /** The work that is running. */
  readonly #work = new Set<{ readonly what: string }>();
  #lastWorkMs = 0;
  #deadlineMs = Infinity;
  #lastRound: Round | null = null;
  /** The elected work that has returned last: its fencing token, and when. */
  #lastTerm: { readonly token: number; readonly endedMs: number } | null = null;

  /** On a plain store, the server of `machine` must be running. */
  constructor(app: App, machine: string) {
    const server = app.store.embeddable(machine);
    this.#app = app;
    this.machine = machine;
    this.clerk = server?.clerk({ timeoutMs: Infinity }) ?? app.store.clerk(machine);
    this.#closable = server ?? this.clerk;
    if (app.hasQueue) app.jobs.work(this);
    void this.#serve();
    this.#track(this.#takeTurns());
    void this.clerk.election(electionName).run((lead) => this.#lead(lead)).catch((error) => this.#fail(error));
  }

  get lastRound(): Round | null {
    return this.#lastRound;
  }

  get hasRequests(): boolean {
    return [...this.#work].some(({ what }) => what === "a request");
  }

  /** Call it after the round, with the fencing token that now holds the election's lock. */
  checkResignation(heldToken: number): void {
    const term = this.#lastTerm;
    if (term === null || !this.#lastRound?.mustStore(this.machine, term.endedMs)) return;
    if (heldToken === term.token) throw new Violation("liveness", `${this.machine} has closed without resigning`);
    this.#app.counters.add("elected leader resigned during a close");
  }

  /** Handles SIGTERM. Resolves when the process has exited, or was killed. */
  terminate(round: Round, graceMs: number): Promise<void> {
    if (this.#lastRound === null) this.#close(round, graceMs).catch((error) => this.#fail(error));
    return this.#exited.promise;
  }

  kill(round: Round, kind: KillOptions["kind"]): void {
    this.#lastRound = round;
    this.#exit(kind);
  }

  async busyWith(what: string, work: () => Promise<void>): Promise<void> {
    const entry = { what };
    this.#work.add(entry);
    try {
      await work();
    } catch (error) {
      // The worker would take it for the failure of a job.
      if (error instanceof Violation) this.#fail(error);
      throw error;
    } finally {
      this.#work.delete(entry);
      this.#lastWorkMs = this.#app.simulation.nowMs;
    }
  }

  async #close(round: Round, graceMs: number): Promise<void> {
    const { simulation, random } = this.#app;
    const signalMs = simulation.nowMs;
    this.#deadlineMs = signalMs + graceMs;
    this.#lastRound = round;
    round.closing(this.machine, signalMs, this.#deadlineMs);
    const watchdog = this.clerk.clock.after(graceMs + overrunMs, () => {
      this.#fail(new Violation("liveness", `${this.machine} has not closed ${overrunMs} ms after its deadline`));
    });
    this.#signalled.abort();
    await this.#closable.close({ graceMs, waitFor: Promise.all(this.#tasks) });
    watchdog.cancel();
    this.#checkClosed(round, signalMs);

    // Until the exit, the work that ignores its signal runs on.
    await sleep(this.clerk.clock, random.pick([0, 300]));
    this.#exit("process");
  }

  #checkClosed(round: Round, signalMs: number): void {
    const { simulation: { nowMs }, counters, holders } = this.#app;
    const [work] = this.#work;
    if (work !== undefined && nowMs < this.#deadlineMs) {
      throw new Violation("jobs", `${this.machine} has closed before its deadline, while ${work.what} was running`);
    }
    if (holders.of(lockName) === this.machine) counters.add("work under a lock outlived a close");
    if (holders.of(electionName) === this.machine) counters.add("elected work outlived a close");
    const hasStayed = work === undefined && nowMs > Math.max(signalMs, this.#lastWorkMs) + idleStayMs;
    if (this.#closable !== this.clerk) this.#checkStay(round, hasStayed);
  }

  #checkStay(round: Round, hasStayed: boolean): void {
    const { counters, hasQueue, hasVisitors, store } = this.#app;
    if (hasQueue) return counters.add("voter stayed for another instance's job", Number(hasStayed));
    if (round.isSingleClose) {
      if (hasStayed) throw new Violation("liveness", `${this.machine} has stayed, although no other instance closes`);
      return counters.add("idle voter left its busy peers", Number(hasVisitors));
    }
    if (!hasStayed) return;
    counters.add("voter without a queue stayed for another instance");
    if (store.olderServers.size > 0) counters.add("voter without a queue stayed beside an older one");
  }

  #exit(kind: KillOptions["kind"]): void {
    this.#app.store.cluster.kill(this.machine, kind);
    this.#app.holders.exited(this.machine);
    this.#exited.resolve();
  }

  async #serve(): Promise<void> {
    const app = this.#app;
    while (!this.#signalled.signal.aborted) {
      if (app.hasVisitors) this.#track(this.busyWith("a request", () => this.#answer()));
      await sleep(this.clerk.clock, app.random.between(0, 1_500));
    }
  }

  async #answer(): Promise<void> {
    const { simulation, random, jobs, counters, hasQueue } = this.#app;
    await sleep(this.clerk.clock, random.pick(hasQueue ? [0, 200, 800] : [0, 200, 1_500]));
    const sentMs = simulation.nowMs;
    try {
      await (hasQueue ? jobs.add(this.clerk) : this.clerk.increment("visits"));
    } catch (error) {
      if (!this.#lastRound?.mustStore(this.machine, sentMs)) throw error;
      const details = JSON.stringify({ sentMs, round: this.#lastRound });
      throw new Violation("liveness", `a request to ${this.machine} has failed in an orderly stop: ${details}`);
    }
    if (this.#lastRound !== null) counters.add("request answered during a close");
  }

  /** The work ignores the lock's signal. */
  async #takeTurns(): Promise<void> {
    const { random, holders } = this.#app;
    const { signal } = this.#signalled;
    while (!signal.aborted) {
      await using _held = await this.clerk.lock(lockName, { signal });
      const work = () => sleep(this.clerk.clock, random.pick([500, 1_500, endlessMs]));
      await this.busyWith("work under a lock", () => holders.hold(lockName, this.machine, work));
    }
  }

  /** The work takes its time to obey the signal, or never does. */
  #lead({ signal, token }: Lead): Promise<void> {
    const { simulation, random, holders, counters } = this.#app;
    const work = async (): Promise<void> => {
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
      await sleep(this.clerk.clock, random.pick([0, 400, endlessMs]));
      this.#lastTerm = { token, endedMs: simulation.nowMs };
      if (this.#lastRound !== null) counters.add("elected work returned during a close");
    };
    return this.busyWith("elected work", () => holders.hold(electionName, this.machine, work));
  }

  #track(task: Promise<void>): void {
    const tracked: Promise<void> = task
      .catch((error) => {
        if (!this.#isExpected(error)) this.#fail(error);
      })
      .finally(() => this.#tasks.delete(tracked));
    this.#tasks.add(tracked);
  }

  /** All calls work until the deadline. */
  #isExpected(error: unknown): boolean {
    if (!(error instanceof ClerkError)) return false;
    if (error.code === "aborted") return this.#signalled.signal.aborted;
    return ["closed", "unknown"].includes(error.code) && this.#app.simulation.nowMs >= this.#deadlineMs;
  }

  #fail(error: unknown): void {
    this.#app.simulation.scheduler.fail(error);
  }
}
