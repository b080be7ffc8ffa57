/**
 * Paces the calls of a workload, and records their outcomes.
 *
 * @module
 */
import type { Client } from "./clients.ts";
import type { Cluster } from "./cluster.ts";

/** When a disturbance begins, in milliseconds from the start of the load. */
export const disturbanceMs = 3_000;

/** A call that takes this long has failed, even if it has no timeout. In milliseconds. */
const maxCallMs = 15_000;

export interface Call {
  readonly kind: string;
  /** From the start of the load. */
  readonly startMs: number;
  readonly latencyMs: number;
  /** The error's code or message; null for success. */
  readonly failure: string | null;
}

export class Load {
  readonly cluster: Cluster;
  readonly clients: readonly Client[];
  /** The first client. */
  readonly client: Client;
  readonly calls: Call[] = [];
  /** The number of unawaited writes that overtook their predecessor. */
  reordered = 0;
  /** No round of calls starts from this time on. */
  endMs = Infinity;
  readonly #originMs: number;

  constructor(cluster: Cluster, clients: readonly Client[]) {
    this.cluster = cluster;
    this.clients = clients;
    this.client = clients[0]!;
    this.#originMs = cluster.simulation.nowMs;
  }

  /** Milliseconds since the start of the load, without the rounding errors of virtual time. */
  get nowMs(): number {
    return Math.round(1_000 * (this.cluster.simulation.nowMs - this.#originMs)) / 1_000;
  }

  sleep(ms: number): Promise<void> {
    return this.cluster.simulation.sleep(Math.max(0, ms));
  }

  /** Records a call. Returns its result, or undefined if it fails. */
  async measure<T>(kind: string, call: Promise<T>): Promise<T | undefined> {
    const startMs = this.nowMs;
    const limit = Promise.withResolvers<never>();
    const timer = this.cluster.simulation.clock.after(maxCallMs, () => limit.reject(new Error("never ended")));
    let failure: string | null = null;
    const result = await Promise.race([call, limit.promise]).catch((error) => {
      if (error instanceof TypeError || error.code === "invalid") throw error; // The workload is wrong.
      failure = error.code ?? error.reason ?? error.message;
      return undefined;
    });
    timer.cancel();
    this.calls.push({ kind, startMs, latencyMs: this.nowMs - startMs, failure });
    return result;
  }

  /** Records a call, and returns whether it succeeded. */
  async succeeds(kind: string, call: Promise<unknown>): Promise<boolean> {
    return await this.measure(kind, call.then(() => true)) ?? false;
  }

  /** An open loop: starts a round in every period, whether or not the earlier ones have ended. */
  async every(periodMs: number, round: (n: number) => Promise<unknown>): Promise<void> {
    const rounds: Promise<unknown>[] = [];
    while (this.nowMs < this.endMs) {
      rounds.push(round(rounds.length));
      await this.sleep(periodMs);
    }
    await Promise.all(rounds);
  }

  /** A closed loop: awaits each round, and starts at most one in a period, unless a round returns false. */
  async loop(periodMs: number, round: (n: number) => Promise<unknown>): Promise<void> {
    for (let n = 0; this.nowMs < this.endMs; n++) {
      const nextMs = this.nowMs + periodMs;
      await this.sleep(await round(n) === false ? 10 : nextMs - this.nowMs);
    }
  }

  /** Starts a single burst, at the time of the disturbance. */
  async once(burst: () => Promise<unknown>): Promise<void> {
    await this.sleep(disturbanceMs - this.nowMs);
    await burst();
  }
}
