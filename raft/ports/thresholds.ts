/**
 * Internal thresholds, such as the size of a batch, a chunk or a history. Code behind a threshold runs only under loads
 * that tests rarely reach, so the simulator shrinks thresholds at random, as FoundationDB does with its knobs.
 *
 * The values are global to the process, so all simulated nodes agree on them. Limits that users can observe, such as the
 * size of a value, are not thresholds: the simulator reaches those with large arguments.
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

/** By `owner.key`. */
const registry = new Map<string, Registered>();

/** Defines the thresholds of a module. Read each from the returned object where it is used; do not copy it at load time. */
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
 * For tests: sets each threshold of the loaded modules to what `choose` returns for it, until the result is disposed of.
 * `name` is `owner.key`; undefined keeps the current value.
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
