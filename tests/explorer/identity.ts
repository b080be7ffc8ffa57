/**
 * When two values are the same, and how one is copied. Both work on every field that they find, so a new field of the
 * core is part of a state unless it is listed here.
 *
 * @module
 */

/**
 * The fields that a state's identity ignores, each with the reason why no step of the explorer depends on it. A field
 * that is listed wrongly hides states.
 */
export const ignoredFields: Readonly<Record<string, string>> = {
  "RaftState.config": "constant",
  "Eviction._config": "constant",
  "Eviction._log": "the same object as RaftState.log",
  "Eviction._counted": "a cache of the log's size, which has no limit here",
  "RaftState.electionTimer": "only decides when to campaign, and here a voter may do so at any moment",
  "Progress.storeTime": "only lengthens the timeout of a transfer, which here may end at any moment",
  "Progress.isCatchingUp": "only matters for a follower that has been silent for some ticks",
  "RoundTimes._times": "only leases read it",
};

/**
 * The lists of messages that wait for a write. They count as sets, because the network is one. Otherwise a request that
 * is repeated during a write would lead to ever new states.
 */
const messageLists = ["_messagesAfterPersist", "messagesAfterPersist"];

/** Returns a string that is equal for two values exactly if they are equal, apart from {@link ignoredFields}. */
export function identityOf(value: unknown): string {
  if (typeof value === "string") return `"${value}"`;
  if (typeof value === "function") throw new TypeError(`Cannot compare the function ${value.name}: ignore its field`);
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map(identityOf)}]`;
  if (value instanceof Uint8Array) return `[${value}]`;
  // The order of the core's maps decides only in which order it sends messages, and the network keeps no order.
  if (value instanceof Map || value instanceof Set) return identityOfSet(value);
  const ignored = ignoredByClass.get(value.constructor.name);
  const fields = value as Record<string, unknown>;
  let identity = "{";
  for (const name of Object.keys(fields).sort()) {
    if (ignored?.includes(name)) continue;
    const field = fields[name];
    identity += `${name}:${messageLists.includes(name) ? identityOfSet(field as unknown[]) : identityOf(field)},`;
  }
  return `${identity}}`;
}

function identityOfSet(items: Iterable<unknown>): string {
  return `<${[...new Set(Array.from(items, identityOf))].sort()}>`;
}

const ignoredByClass = new Map<string, string[]>();
for (const field of Object.keys(ignoredFields)) {
  const [owner = "", name = ""] = field.split(".");
  ignoredByClass.set(owner, [...ignoredByClass.get(owner) ?? [], name]);
}

/**
 * Returns a deep copy with the same classes. An object that occurs twice is copied once. If `substitute` returns
 * something for a part of the value, that is used instead of a copy of the part.
 */
export function copyOf<Value>(value: Value, substitute?: (part: unknown) => unknown): Value {
  const copies = new Map<object, unknown>();
  const copy = (part: unknown): unknown => {
    const substituted = substitute?.(part);
    if (substituted !== undefined) return substituted;
    if (typeof part !== "object" || part === null) return part;
    if (!copies.has(part)) copies.set(part, copyObject(part));
    return copies.get(part);
  };
  const copyObject = (part: object): object => {
    if (Array.isArray(part)) return part.map(copy);
    if (part instanceof Uint8Array) return part.slice();
    if (part instanceof Set) return new Set([...part].map(copy));
    if (part instanceof Map) return new Map([...part].map(([key, item]) => [copy(key), copy(item)]));
    const fields = part as Record<string, unknown>;
    const result = Object.create(Object.getPrototypeOf(part));
    for (const name in fields) result[name] = copy(fields[name]);
    return result;
  };
  return copy(value) as Value;
}

/** Numbers values from 1, so that equal values have the same number. A value must not change once it has a number. */
export class Interner<Value> {
  readonly #numbers = new Map<string, number>();
  readonly #values: Value[] = [];

  /** The number of distinct values. */
  get size(): number {
    return this.#values.length;
  }

  /** Returns the number of a value. */
  numberOf(value: Value): number {
    const identity = identityOf(value);
    if (!this.#numbers.has(identity)) this.#numbers.set(identity, this.#values.push(value));
    return this.#numbers.get(identity)!;
  }

  /** Returns the first value that got this number. */
  at(number: number): Value {
    return this.#values[number - 1]!;
  }
}
