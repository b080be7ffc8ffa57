/**
 * Makes a program's own use of time and randomness deterministic.
 *
 * @module
 */
import type { Platform } from "../server/platform.ts";

/**
 * Replaces the global clocks and random number generators with simulated ones for the duration of the `run` callback.
 * Commands may use these globals, and the real ones would make the simulation nondeterministic.
 */
export function withPlatform<Result>(platform: Platform, run: () => Result): Result {
  const { clock, random } = platform;
  const { Date: date } = globalThis;
  const now = (): number => clock.wallMs();
  const DateOfClock = new Proxy(date, {
    construct: (target, values, self) => Reflect.construct(target, values.length === 0 ? [now()] : values, self),
  });
  const fill = (values: Uint8Array): Uint8Array => values.map(() => Math.floor(256 * random.next()));
  using _replaced = replaceGlobals([
    [date, "now", now],
    [globalThis, "Date", DateOfClock],
    [performance, "now", () => clock.monotonicMs()],
    [Math, "random", () => random.next()],
    [crypto, "randomUUID", () => `${hex(fill(new Uint8Array(4)))}-0000-4000-8000-${hex(fill(new Uint8Array(6)))}`],
    [crypto, "getRandomValues", (values: Uint8Array) => {
      values.set(fill(values));
      return values;
    }],
  ]);
  return run();
}

/** Replaces properties of global objects until the result is disposed of. */
export function replaceGlobals(
  values: readonly (readonly [owner: object, name: string, value: unknown])[],
): Disposable {
  const before = values.map(([owner, name]) => Object.getOwnPropertyDescriptor(owner, name));
  for (const [owner, name, value] of values) {
    Object.defineProperty(owner, name, { configurable: true, writable: true, value });
  }
  return {
    [Symbol.dispose](): void {
      for (const [at, [owner, name]] of values.entries()) {
        // If the original function was inherited, deleting the replacement makes the original visible again.
        if (before[at] === undefined) Reflect.deleteProperty(owner, name);
        else Object.defineProperty(owner, name, before[at]);
      }
    },
  };
}

function hex(bytes: Uint8Array): string {
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}
