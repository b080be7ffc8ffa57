/**
 * The jobs of the scenario "stops". No handler fails, so a job's attempt number rises only if an attempt is lost.
 *
 * @module
 */
import { ClerkError, type RunningJob, step, type TransactionStep } from "../../../../kv/mod.ts";
import { decodeTries, QueueKeys } from "../../../../kv/client/queue/keys.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { Violation } from "../../checks/violation.ts";
import type { Counters } from "../../reports/counters.ts";
import { addedKey, doneKey, type JobHistory, newHistory } from "../checks.ts";
import { type AnyClerk, queueName } from "../store.ts";
import type { AttemptTimes, Round } from "./round.ts";

const keys = new QueueKeys(queueName);

/** The instance that runs a worker. */
export interface Host {
  readonly machine: string;
  readonly clerk: AnyClerk;
  /** The round that has closed or killed it; null until then. */
  readonly lastRound: Round | null;
  /** Runs work for which a close must wait. */
  busyWith(what: string, work: () => Promise<void>): Promise<void>;
}

/** A claim that was sent, and not refused. It can cost an attempt even if no handler starts. */
interface Claim extends AttemptTimes {
  readonly host: Host;
  readonly id: string;
  readonly attempt: number;
}

export class Jobs {
  readonly histories: JobHistory[] = [];
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #random: SeededRandom;
  readonly #claims = new Set<Claim>();
  #nextClaim = Promise.withResolvers<void>();

  constructor(simulation: Simulation, counters: Counters) {
    this.#simulation = simulation;
    this.#counters = counters;
    this.#random = simulation.random.stream("jobs");
  }

  async add(clerk: AnyClerk): Promise<void> {
    const number = this.histories.length;
    const job = newHistory(number, `job${number}`);
    this.histories.push(job);
    job.added =
      await clerk.queue(queueName).add(number, { id: job.id, then: [step.increment(addedKey(job))] }) !== null;
  }

  /** Resolves when a worker sends a claim. */
  nextClaim(): Promise<void> {
    this.#nextClaim = Promise.withResolvers();
    return this.#nextClaim.promise;
  }

  /** Starts a worker with the default lease. */
  work(host: Host): void {
    this.#recordClaims(host);
    host.clerk.queue<number>(queueName).work((job) => host.busyWith("a job", () => this.#handle(host, job)), {
      concurrency: this.#random.pick([1, 4]),
      backoffMs: 0,
      onError: (error) => {
        const isExpected = error instanceof ClerkError && ["closed", "unknown", "lockLost"].includes(error.code);
        if (!isExpected) this.#simulation.scheduler.fail(error);
      },
    });
  }

  #recordClaims(host: Host): void {
    const { clerk } = host;
    const send = clerk.txn.bind(clerk);
    clerk.txn = async (transaction, options) => {
      const claim = this.#claimOf(host, transaction.then?.at(-1));
      if (claim === null) return await send(transaction, options);
      this.#claims.add(claim);
      this.#nextClaim.resolve();
      const result = await send(transaction, options);
      claim.answeredMs = this.#simulation.nowMs;
      if (!result.succeeded) this.#claims.delete(claim);
      return result;
    };
  }

  #claimOf(host: Host, write: TransactionStep | undefined): Claim | null {
    if (write?.kind !== "put" || !("value" in write)) return null;
    if (!write.key.startsWith(keys.running)) return null;
    const { attempts: attempt } = decodeTries(write.value);
    const times = { sentMs: this.#simulation.nowMs, answeredMs: Infinity, endedMs: Infinity };
    return { host, id: keys.idOf(write.key), attempt, ...times };
  }

  /** It ignores the job's signal. */
  async #handle(host: Host, { id, data, attempt, signal, complete }: RunningJob<number>): Promise<void> {
    const job = this.histories[data];
    if (job?.id !== id) throw new Violation("jobs", `${id} has the data ${data}`);
    const claims = [...this.#claims].filter((claim) => claim.id === id);
    const claim = claims.findLast((one) => one.host === host);
    if (claim === undefined) throw new Violation("harness", `the claim of ${id} was not recorded`);
    for (let lost = 1; lost < attempt; lost++) this.#checkLoss(id, lost, claims);
    signal.addEventListener("abort", () => {
      if (signal.reason.code === "closed") this.#counters.add("attempt handed back by a close");
    });
    await sleep(host.clerk.clock, this.#random.pick([0, 100, 700, 1_500, 2_500]));

    claim.endedMs = this.#simulation.nowMs;
    const position = job.completions.push("unknown") - 1;
    job.completions[position] = await complete({ then: [step.append(doneKey(job), `${position};`)] });
    if (!job.completions[position] || host.lastRound === null) return;
    this.#counters.add("attempt completed during a close");
    if (host.lastRound.hasFailedOver) this.#counters.add("attempt completed after a failover in a close");
  }

  #checkLoss(id: string, attempt: number, claims: readonly Claim[]): void {
    const suspects = claims.filter((claim) => claim.attempt === attempt);
    if (suspects.some((claim) => claim.host.lastRound?.mayLose(claim.host.machine, claim))) {
      return this.#counters.add("attempt lost in a kill or an outage");
    }
    const details = suspects.map(({ host: { machine, lastRound }, ...claim }) =>
      JSON.stringify({ machine, ...claim, lastRound })
    );
    throw new Violation("jobs", `${id} has lost attempt ${attempt}, although a majority was due to be up: ${details}`);
  }
}
