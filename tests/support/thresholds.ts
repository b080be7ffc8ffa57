/**
 * Shrinks the internal thresholds of the production code (`raft/common/hooks/thresholds.ts`), so that rare branches run often.
 *
 * @module
 */
import { overrideThresholds } from "../../raft/common/hooks/thresholds.ts";
import type { SeededRandom } from "../../raft/testing/mod.ts";

/**
 * Shrinks each threshold with the given probability. A shrunk threshold is between one and four times its minimum. Each
 * threshold has its own random stream, so adding a threshold does not change the values of the other thresholds.
 */
export function shrinkThresholds(random: SeededRandom, probability: number): Disposable {
  return overrideThresholds((name, { normal, tiny }) => {
    const own = random.stream(name);
    return own.chance(probability) ? Math.min(normal, tiny + own.integer(3 * tiny + 1)) : undefined;
  });
}

/** Sets thresholds by name. Throws if a name is unknown. */
export function setThresholds(values: Readonly<Record<string, number>>): Disposable {
  const unknown = new Set(Object.keys(values));
  const override = overrideThresholds((name) => unknown.delete(name) ? values[name] : undefined);
  if (unknown.size === 0) return override;
  override[Symbol.dispose]();
  throw new RangeError(`Cannot set ${[...unknown].join(", ")}: no loaded module defines such a threshold`);
}
