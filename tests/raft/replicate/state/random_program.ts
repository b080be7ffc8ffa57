/**
 * Random programs that mutate a state. The state consists either of ordinary objects or of the proxies of a PlainState.
 * With the same seed, a program has the same effect on both kinds of state.
 *
 * @module
 */
import { copyPlain } from "../../../../raft/replicate/state/copy.ts";
import type { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

const keys = ["a", "b", "cd", "7", "10", "__proto__", "constructor", "then", ""] as const;

type Properties = Record<string, unknown>;

/** Returns a random value that is nested at most `depth` levels deep. */
export function randomPlain(random: SeededRandom, depth: number): unknown {
  const several = <Item>(make: () => Item): Item[] => Array.from({ length: random.integer(5) }, make);
  const inner = () => randomPlain(random, depth - 1);
  switch (random.integer(depth > 0 ? 16 : 9)) {
    case 0:
      return null;
    case 1:
      return random.chance(0.5);
    case 2:
      return random.pick([NaN, -0, Infinity, -Infinity, 2 ** 60, 0.1]);
    case 3:
      return BigInt(random.integer(1000)) ** 9n - 500n;
    case 4:
      return random.pick(["", "\ud800", "a\udc00b", "水".repeat(40), "text"]);
    case 5:
      return new Date(random.chance(0.1) ? NaN : random.integer(2 ** 31));
    case 6:
      return Uint8Array.from(several(() => random.integer(256)));
    case 7:
    case 8:
      return random.integer(100);
    case 9:
    case 10:
      return several(inner);
    case 11:
    case 12:
      return new Map(several(() => [random.pick(keys), inner()]));
    case 13:
      return new Set(several(() => random.integer(8)));
    default:
      return copyPlain(Object.fromEntries(several(() => [random.pick(keys), inner()])), "object");
  }
}

/** Executes `steps` random operations on the state. Returns the values that the operations read. */
export function runProgram(state: object, random: SeededRandom, steps: number): unknown[] {
  const seen: unknown[] = [];
  // The objects that the next operation may act on: the state itself, and nested objects that the program has read.
  // Some of these objects may since have been removed from the state.
  const parts: object[] = [state];
  for (let step = 0; step < steps; step++) {
    const part = random.pick(parts);
    const found = change(part, random, () => {
      if (random.chance(0.8)) return randomPlain(random, 2);
      // Storing an existing object puts it in two places in the state, or creates a cycle.
      const other = random.pick(parts);
      return random.chance(0.5) ? other : copyPlain(other, "copy");
    });
    seen.push(copyPlain(found, "found"));
    if (typeof found === "object" && found !== null) parts.push(found);
    if (parts.length > 8) parts.splice(1 + random.integer(7), 1);
  }
  return seen;
}

/** Performs one random write or read on `part`, an object of the state. Returns the result of the operation. */
function change(part: object, random: SeededRandom, value: () => unknown): unknown {
  if (part instanceof Date) return part.setTime(random.integer(1000));
  if (part instanceof Uint8Array) return changeBytes(part, random);
  if (Array.isArray(part)) return changeArray(part, random, value);
  if (part instanceof Map) return changeMap(part, random, value);
  if (part instanceof Set) return changeSet(part, random);
  return changeObject(part as Properties, random, value);
}

function changeObject(part: Properties, random: SeededRandom, value: () => unknown): unknown {
  const key = random.pick(keys);
  switch (random.integer(8)) {
    case 0:
      return delete part[key];
    case 1:
      return Object.keys(part).join();
    case 2:
      return `${key in part} ${Object.hasOwn(part, key)}`;
    case 3:
      for (const name in part) if (random.chance(0.5)) delete part[name];
      return Object.values(part).length;
    case 4:
    case 5:
      part[key] = value();
      return part[key];
    default:
      return Object.hasOwn(part, key) ? part[key] : undefined;
  }
}

function changeMap(part: Map<unknown, unknown>, random: SeededRandom, value: () => unknown): unknown {
  const key = random.pick(keys);
  switch (random.integer(9)) {
    case 0:
      return part.delete(key);
    case 1:
      return [...part.keys()].join() + part.size;
    case 2:
      return part.has(key);
    case 3: {
      // Keys that are re-added during the iteration are visited again.
      let visits = 0;
      for (const name of part.keys()) {
        if (visits++ < 12 && random.chance(0.6) && part.delete(name) && random.chance(0.5)) part.set(name, visits);
      }
      return visits;
    }
    case 4:
      return random.chance(0.3) ? part.clear() : [...part.values()].length;
    case 5:
    case 6:
      return part.set(key, value()) === part;
    default:
      return part.get(key);
  }
}

function changeSet(part: Set<unknown>, random: SeededRandom): unknown {
  const member = random.integer(8);
  switch (random.integer(6)) {
    case 0:
    case 1:
      return part.delete(member);
    case 2:
      return [...part.union(new Set([3, 20]))].join() + part.size;
    case 3:
      return random.chance(0.3) ? part.clear() : part.has(member);
    default:
      return part.add(member) === part;
  }
}

function changeBytes(part: Uint8Array, random: SeededRandom): unknown {
  if (random.chance(0.3)) return part.reverse().length;
  if (part.length > 0) part[random.integer(part.length)] = random.integer(256);
  return part.join();
}

function changeArray(part: unknown[], random: SeededRandom, value: () => unknown): unknown {
  const at = random.integer(part.length + 1);
  const rank = (item: unknown): number =>
    typeof item === "number" && item > 0 ? item : typeof item === "object" ? 5 : 0;
  switch (random.integer(15)) {
    case 0:
      return part.pop();
    case 1:
      return part.shift();
    case 2:
      return part.unshift(value(), value());
    case 3:
      return part.splice(random.integer(9) - 4, random.integer(3), value())[0];
    case 4:
      return part.splice(at).length;
    case 5:
      return part.sort((left, right) => rank(left) - rank(right)) === part;
    case 6:
      return part.reverse() === part;
    case 7:
      return part.length = at;
    case 8:
      part[at] = value();
      return part[at];
    case 9:
      return part.length < 20 ? part.fill(random.integer(9), at).length : 0;
    case 10:
      return part.indexOf(part.at(-1)) + part.map((item) => typeof item).join() + part.slice(1).length;
    case 11:
    case 12:
      return part.push(value());
    default:
      return part[at];
  }
}
