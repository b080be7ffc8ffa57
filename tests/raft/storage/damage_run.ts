/**
 * Runs one share (a subset) of all damage cases and counts the results. Each thread runs one share. Cases are assigned
 * to shares round-robin, so that the threads finish at about the same time.
 *
 * @module
 */
import { buildShape, classify, type Damage, type Shape, type ShapeSize, withUnacknowledged } from "./damage.ts";
import { damageKinds, flipsBeforeTail, tornTails } from "./damage_kinds.ts";
import { classifyCopy, interruptedCopies } from "./interrupted_copy.ts";

/** The results for one kind of damage. The counts are non-negative and add up to `cases`. */
export interface DamageTally {
  /** The name of the kind of damage. */
  readonly name: string;
  cases: number;
  /** Number of cases in which opening recovered the whole state. */
  whole: number;
  /** Number of cases in which opening failed with an error that locates the damage. */
  refused: number;
  /** Number of cases in which opening dropped a write that was never acknowledged, or that a copy lacks. */
  dropped: number;
  /** Number of cases in which opening accepted a wrong state. */
  silent: number;
  /** Number of cases in which opening failed with an error that does not identify the damage. */
  crashes: number;
  /** The first few violations, as messages. */
  readonly violations: string[];
}

/** A subset of the cases. It contains every case whose number modulo `count` equals `index`. */
export interface Share {
  readonly index: number;
  readonly count: number;
}

const maxViolationsShown = 5;

/** Results that count as violations for some kinds of damage. "silent" and "crash" always count as violations. */
type Forbidden = "dropped" | "refused";

async function run(
  name: string,
  shape: Shape,
  damages: Iterable<Damage>,
  share: Share,
  forbidden: readonly Forbidden[],
  verdictOf = classify,
): Promise<DamageTally> {
  const tally: DamageTally = {
    name,
    cases: 0,
    whole: 0,
    refused: 0,
    dropped: 0,
    silent: 0,
    crashes: 0,
    violations: [],
  };
  let at = 0;
  for (const damage of damages) {
    if (at++ % share.count !== share.index) continue;
    const verdict = await verdictOf(shape, damage);
    tally.cases++;
    const isForbidden = forbidden.some((kind) => kind === verdict.kind);
    if (verdict.kind === "silent" || isForbidden) tally.silent++;
    else if (verdict.kind === "crash") tally.crashes++;
    else tally[verdict.kind]++;
    if (!isForbidden && verdict.kind !== "silent" && verdict.kind !== "crash") continue;
    if (tally.violations.length < maxViolationsShown) {
      tally.violations.push(`${damage.what}: ${JSON.stringify(verdict)}`);
    }
  }
  return tally;
}

/**
 * Applies every kind of damage to a directory of the given size. If all writes are acknowledged, recovery must not drop
 * any of them. If only an unacknowledged last write is torn, recovery must succeed without an operator. If data before
 * that write is damaged, recovery must refuse to open the directory.
 */
export async function runDamage(size: ShapeSize, share: Share): Promise<DamageTally[]> {
  const shape = await buildShape(size, { hasSpare: true });
  const tallies: DamageTally[] = [];
  for (const { name, damages } of damageKinds) {
    tallies.push(await run(name, shape, damages(shape.files), share, ["dropped"]));
  }
  tallies.push(await run("copy interrupted", shape, interruptedCopies(shape.files), share, [], classifyCopy));
  const torn = await withUnacknowledged(shape);
  tallies.push(await run("unacknowledged tail torn or damaged", torn, tornTails(torn), share, ["refused"]));
  const name = "every bit flipped before such a tail";
  tallies.push(await run(name, torn, flipsBeforeTail(torn), share, ["dropped"]));
  return tallies;
}

/** Adds up the results of several shares. */
export function addTallies(shares: readonly (readonly DamageTally[])[]): DamageTally[] {
  const [first = [], ...others] = shares;
  return first.map((tally, kind) => {
    const sum = { ...tally, violations: [...tally.violations] };
    for (const other of others) {
      const more = other[kind];
      if (more === undefined) continue;
      for (const count of ["cases", "whole", "refused", "dropped", "silent", "crashes"] as const) {
        sum[count] += more[count];
      }
      sum.violations.push(...more.violations);
    }
    return sum;
  });
}
