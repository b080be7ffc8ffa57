/**
 * Runs many sequences, and shrinks those that fail.
 *
 * @module
 */
import * as current from "../../../mod.ts";
import type { Violation } from "../checks/violation.ts";
import type { Library } from "./layers.ts";
import { type RunOptions, runSequence } from "./run_sequence.ts";
import { formatSequence, type Sequence } from "./sequences.ts";

export interface Fault {
  readonly sequence: Sequence;
  readonly violation: Violation;
}

/** Yields the sequences that violate an invariant. */
export async function* findFaults(sequences: Iterable<Sequence>, options: RunOptions = {}): AsyncGenerator<Fault> {
  for (const sequence of sequences) {
    const violation = await runSequence(sequence, options);
    if (violation !== null) yield { sequence, violation };
  }
}

/**
 * Yields the sequences that fail if only the nodes in `names` run `release`, although they pass if all nodes do. The
 * offline commands are always today's. A cluster that today's code creates has today's cluster version, so it is no
 * regression if the older nodes then ask for an upgrade.
 */
export async function* findRegressions(
  sequences: Iterable<Sequence>,
  release: Library,
  names: readonly string[],
): AsyncGenerator<Fault> {
  const libraryOf = (name: string): Library => names.includes(name) ? release : current;
  for await (const fault of findFaults(sequences, { libraryOf })) {
    if (fault.violation.message.includes("this Balsa only supports version")) continue;
    if (await runSequence(fault.sequence, { libraryOf: () => release }) === null) yield fault;
  }
}

/** Leaves out steps until each remaining one is needed to violate the same invariant. */
export async function shrink(fault: Fault, options: RunOptions = {}): Promise<Fault> {
  const { steps } = fault.sequence;
  const shorter = steps.map((_, at) => ({ ...fault.sequence, steps: steps.toSpliced(at, 1) }));
  for await (const smaller of findFaults(shorter, options)) {
    if (smaller.violation.check === fault.violation.check) return await shrink(smaller, options);
  }
  return fault;
}

/** Describes a fault, with the command that repeats it. */
export function describeFault({ sequence, violation }: Fault): string {
  return `deno task sim:operator --run "${formatSequence(sequence)}"\n${violation.check}: ${violation.message}`;
}
