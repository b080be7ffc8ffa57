/**
 * Runs one share of all damage cases and counts the results. Cases are assigned round-robin, so that several threads
 * finish at about the same time.
 *
 * @module
 */
import { buildShape, classify, type Damage, type Shape, type ShapeSize, withUnacknowledged } from "./damage.ts";
import { damageKinds, flipsBeforeTail, tornTails } from "./damage_kinds.ts";

/** The results for one kind of damage. The counts are non-negative and add up to `cases`. */
export interface DamageTally {
  /** The kind. */
  readonly name: string;
  cases: number;
  /** Opened with the whole state. */
  whole: number;
  /** Refused, with the location of the damage. */
  refused: number;
  /** Opened without a write that was never acknowledged. */
  dropped: number;
  /** Opened with a wrong state. */
  silent: number;
  /** Failed with an error that does not name the damage. */
  crashes: number;
  /** The first few violations, as messages. */
  readonly violations: string[];
}

/** The cases to run: those whose number modulo `count` is `index`. */
export interface Share {
  readonly index: number;
  readonly count: number;
}

const maxViolationsShown = 5;

/** Results that some kinds of damage must not have, in addition to "silent" and "crash". */
type Forbidden = "dropped" | "refused";

async function run(
  name: string,
  shape: Shape,
  damages: Iterable<Damage>,
  share: Share,
  forbidden: readonly Forbidden[],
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
    const verdict = await classify(shape, damage);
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
 * Damages a directory of the given size in every way. If everything is acknowledged, nothing may be dropped. If the
 * last write is unacknowledged, tearing it must not require an operator, but damage before it must be refused.
 */
export async function runDamage(size: ShapeSize, share: Share): Promise<DamageTally[]> {
  const shape = await buildShape(size);
  const tallies: DamageTally[] = [];
  for (const { name, damages } of damageKinds) {
    tallies.push(await run(name, shape, damages(shape.files), share, ["dropped"]));
  }
  const torn = await withUnacknowledged(shape);
  tallies.push(await run("unacknowledged tail torn or damaged", torn, tornTails(torn), share, ["refused"]));
  const name = "every bit before such a tail";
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
