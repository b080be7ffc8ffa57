/**
 * The clients of the search, and what was acknowledged to them. Each write is a unique word, which can be found in the
 * files.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import type { Machine } from "./machine.ts";

/** Pause between two writes to a leader, in milliseconds. */
export const writeEveryMs = 500;

/** Matches the word of any write. */
export const wordPattern = /<write \d+>/g;

interface Write {
  readonly word: string;
  readonly clusterId: string;
  readonly sentMs: number;
}

export class Writes {
  readonly #simulation: Simulation;
  readonly #machines: readonly Machine[];
  readonly #acknowledged: Write[] = [];
  /** The words whose last copy a disaster has destroyed. */
  readonly #lost = new Set<string>();
  /** The words of the intact directories that were moved aside without a warning, each with that advice. */
  readonly #discarded = new Map<string, string>();
  /** The words that the operator has given up knowingly. */
  readonly #waived = new Set<string>();
  #count = 0;

  constructor(simulation: Simulation, machines: readonly Machine[]) {
    this.#simulation = simulation;
    this.#machines = machines;
  }

  /** Writes to every node that leads, until the simulation ends. */
  run(): void {
    for (const machine of this.#machines) if (machine.leads) void this.write(machine);
    this.#simulation.scheduler.after(writeEveryMs, () => this.run());
  }

  async write(machine: Machine): Promise<void> {
    const write = { word: `<write ${++this.#count}>`, clusterId: machine.clusterId, sentMs: this.#simulation.nowMs };
    const isDone = await machine.program?.append(write.word).then(() => true, () => false);
    // The client of a node that waits may have found the successor.
    if (isDone && machine.allText().includes(write.word)) this.#acknowledged.push(write);
  }

  /** Returns the clusters that have acknowledged a write that was sent at `sinceMs` or later. */
  clustersSince(sinceMs: number): string[] {
    return [...new Set(this.#acknowledged.filter(({ sentMs }) => sentMs >= sinceMs).map(({ clusterId }) => clusterId))];
  }

  /** Runs a disaster, which may destroy writes. */
  excuse(disaster: () => void): void {
    this.checkFiles();
    disaster();
    for (const word of this.#missingInFiles()) this.#lost.add(word);
  }

  /** Records that the operator accepts the loss of what this machine's directory has. */
  waive(machine: Machine): void {
    for (const word of machine.text().match(wordPattern) ?? []) this.#waived.add(word);
  }

  /** Records that the directory is about to be moved aside on its node's advice, which mentions no loss. */
  discard(machine: Machine): void {
    for (const word of machine.text().match(wordPattern) ?? []) this.#discarded.set(word, machine.message);
  }

  /** Throws if `state` lacks a write because of advice that did not say so, since the last call. */
  checkDiscarded(state: string): void {
    for (const { word } of this.#acknowledged) {
      const advice = this.#discarded.get(word);
      if (advice === undefined || this.#waived.has(word) || state.includes(word)) continue;
      throw new Violation("discarded", `${word} was given up without a warning: ${advice}`);
    }
    this.#discarded.clear();
    this.#waived.clear();
  }

  /** Throws if the last copy of a write is gone, other than by a disaster. */
  checkFiles(): void {
    const missing = this.#missingInFiles();
    if (missing.length > 0) throw new Violation("last-copy", `no file has ${missing.join(", ")} any more`);
  }

  /** Throws unless `state` has every write that its own cluster has acknowledged before `readMs`. */
  checkState(clusterId: string, state: string, readMs: number): void {
    const own = this.#acknowledged.filter((write) => write.clusterId === clusterId && write.sentMs < readMs);
    const missing = own.map(({ word }) => word).filter((word) => !state.includes(word));
    if (missing.length > 0) throw new Violation("last-copy", `cluster ${clusterId} has lost ${missing.join(", ")}`);
  }

  #missingInFiles(): string[] {
    const stored = new Set(this.#machines.flatMap((machine) => machine.allText().match(wordPattern) ?? []));
    return this.#acknowledged.map(({ word }) => word).filter((word) => !stored.has(word) && !this.#lost.has(word));
  }
}
