/**
 * Shrinks the internal thresholds of the production code (`raft/ports/thresholds.ts`), so that rare branches run all the time.
 *
 * @module
 */
import { overrideThresholds } from "../../raft/ports/thresholds.ts";
import type { SeededRandom } from "../../raft/testing/mod.ts";

/**
 * Makes each threshold tiny with the given probability: one to four times its smallest value. Each has a random stream of its
 * own, so a new threshold does not change the values of the others.
 */
export function shrinkThresholds(random: SeededRandom, probability: number): Disposable {
  return overrideThresholds((name, { normal, tiny }) => {
    const own = random.stream(name);
    return own.chance(probability) ? Math.min(normal, tiny + own.integer(3 * tiny + 1)) : undefined;
  });
}

/** Sets thresholds by name. Throws if one does not exist. */
export function setThresholds(values: Readonly<Record<string, number>>): Disposable {
  const unknown = new Set(Object.keys(values));
  const override = overrideThresholds((name) => unknown.delete(name) ? values[name] : undefined);
  if (unknown.size === 0) return override;
  override[Symbol.dispose]();
  throw new RangeError(`Cannot set ${[...unknown].join(", ")}: no loaded module defines such a threshold`);
}
