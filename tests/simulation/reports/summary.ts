/**
 * Statistics of a swarm (a batch of simulation runs, one per seed), summed over its seeds.
 *
 * @module
 */
import { faultNames, rareNames } from "./counters.ts";
import type { SeedAnswer } from "../swarm.ts";

/** In a swarm of at least this many seeds, every rare event must happen at least {@link minCount} times. */
const seedsForMinCount = 1_000;
const minCount = 10;

/** A seed that violated a check. */
export interface FailedSeed {
  readonly seed: number;
  readonly check: string;
  readonly message: string;
}

/** The names of a swarm's counters. */
export interface Counted {
  /** Faults that are injected. */
  readonly faults: readonly string[];
  /** Rare events that must occur in a swarm. Otherwise the swarm has not tested the code that handles them. */
  readonly rare: readonly string[];
}

export class SwarmSummary {
  readonly failed: FailedSeed[] = [];
  /** Number of completed seeds. */
  seeds = 0;
  /** Number of seeds that were run twice. */
  repeated = 0;
  #simulatedMs = 0;
  #realMs = 0;
  #events = 0;
  #answered = 0;
  readonly #recoveries: number[] = [];
  readonly #fiveNodes = { simulatedMs: 0, realMs: 0 };
  readonly #counted: Counted;
  /** Counter totals. */
  readonly #counts = new Map<string, number>();

  /** The counters default to those of the single-cluster simulation. */
  constructor(counted: Counted = { faults: faultNames, rare: rareNames }) {
    this.#counted = counted;
  }

  /** Adds a seed's result and returns its failure, if any. */
  add(answer: SeedAnswer): FailedSeed | null {
    this.seeds++;
    this.#simulatedMs += answer.simulatedMs;
    this.#realMs += answer.realMs;
    this.#events += answer.events;
    this.#answered += answer.answered;
    for (const [name, count] of Object.entries(answer.counts)) this.#counts.set(name, this.#countOf(name) + count);
    if (answer.recoveryTimeouts !== null) this.#recoveries.push(answer.recoveryTimeouts);
    if (answer.nodes === 5) {
      this.#fiveNodes.simulatedMs += answer.simulatedMs;
      this.#fiveNodes.realMs += answer.realMs;
    }
    if (answer.secondHash !== null) this.repeated++;
    const failure = failureOf(answer);
    if (failure !== null) this.failed.push(failure);
    return failure;
  }

  /** Rare events and faults that happened too rarely for the number of seeds. */
  tooRare(): string[] {
    const required = this.seeds >= seedsForMinCount ? minCount : 1;
    return [...this.#counted.faults, ...this.#counted.rare].filter((name) => this.#countOf(name) < required);
  }

  #countOf(name: string): number {
    return this.#counts.get(name) ?? 0;
  }

  /** A progress line to print while the swarm runs. */
  progress(total: number): string {
    const hours = this.#simulatedMs / 3_600_000;
    return `${this.seeds} of ${total} seeds, ${this.failed.length} failed, ${hours.toFixed(1)} simulated hours, ` +
      `${this.#answered} calls answered`;
  }

  /** The final report. `realMs` is the duration of the whole swarm. */
  report(realMs: number): string {
    const table = (title: string, names: readonly string[]): string[] =>
      names.length === 0
        ? []
        : [title, ...names.map((name) => `  ${String(this.#countOf(name)).padStart(10)}  ${name}`)];
    const hours = this.#simulatedMs / 3_600_000;
    const five = this.#fiveNodes.realMs === 0
      ? ""
      : `, ${Math.round(this.#fiveNodes.simulatedMs / this.#fiveNodes.realMs)} times for five nodes`;
    return [
      ...table("Faults injected", this.#counted.faults),
      ...table("Rare events", this.#counted.rare),
      `${this.seeds} seeds, ${this.repeated} of them twice, in ${(realMs / 1000).toFixed(1)} s: ` +
      `${hours.toFixed(1)} simulated cluster-hours, ${this.#events} events, ${this.#answered} calls answered`,
      `Speed: ${Math.round(this.#simulatedMs / this.#realMs)} times real time on one core${five}, ` +
      `${Math.round(this.#simulatedMs / realMs)} times on all cores`,
      ...this.#recoveryText(),
    ].join("\n");
  }

  #recoveryText(): string[] {
    if (this.#recoveries.length === 0) return [];
    const sorted = this.#recoveries.sort((left, right) => left - right);
    const at = (share: number): string => (sorted[Math.floor(share * (sorted.length - 1))] ?? NaN).toFixed(2);
    return [`First write after healing, in election timeouts: median ${at(0.5)}, 99 % ${at(0.99)}, max ${at(1)}`];
  }
}

function failureOf({ seed, violation, secondHash, traceHash }: SeedAnswer): FailedSeed | null {
  if (violation !== null) return { seed, ...violation };
  if (secondHash === null || secondHash === traceHash) return null;
  return {
    seed,
    check: "determinism",
    message: `two runs of the seed have different trace hashes: ${traceHash} and ${secondHash}`,
  };
}
