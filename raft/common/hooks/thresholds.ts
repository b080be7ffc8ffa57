/**
 * Internal thresholds, such as the size of a batch, a chunk or a history. Some code runs only when a threshold is
 * exceeded, and tests rarely generate enough load for that. The simulator therefore shrinks thresholds at random, as
 * FoundationDB does with its knobs.
 *
 * The values are global to the process, so all simulated nodes agree on them. User-visible limits, such as the maximum
 * size of a value, are not thresholds. The simulator leaves such limits unchanged, and tests them with large inputs.
 *
 * @module
 */

/** A threshold: its value in production, and the smallest value with which the code must still be correct. */
export interface Threshold {
  readonly normal: number;
  readonly tiny: number;
}

interface Registered extends Threshold {
  readonly values: Record<string, number>;
  readonly key: string;
}

/** All defined thresholds, keyed by `owner.key`. */
const registry = new Map<string, Registered>();

/**
 * Defines the thresholds of a module. Read a value from the returned object each time it is needed. Do not copy it at
 * load time, because the copy would not change when a test overrides the threshold.
 */
export function defineThresholds<Key extends string>(
  owner: string,
  thresholds: Readonly<Record<Key, Threshold>>,
): Readonly<Record<Key, number>> {
  const values: Record<string, number> = {};
  for (const [key, threshold] of Object.entries<Threshold>(thresholds)) {
    values[key] = threshold.normal;
    registry.set(`${owner}.${key}`, { ...threshold, values, key });
  }
  return values as Record<Key, number>;
}

/**
 * Overrides the thresholds of all loaded modules until the result is disposed of. For use in tests. `choose` receives
 * each threshold's name as `owner.key`, and returns the new value, or undefined to keep the current value.
 */
export function overrideThresholds(choose: (name: string, threshold: Threshold) => number | undefined): Disposable {
  const previous = [...registry].map(([name, { values, key, normal, tiny }]) => {
    const value = values[key] ?? normal;
    values[key] = choose(name, { normal, tiny }) ?? value;
    return { values, key, value };
  });
  return {
    [Symbol.dispose](): void {
      for (const { values, key, value } of previous) values[key] = value;
    },
  };
}
