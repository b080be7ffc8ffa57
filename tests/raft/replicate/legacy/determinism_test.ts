import { assert, assertEquals, assertInstanceOf, assertThrows } from "@std/assert";
import { deterministic, randomFrom } from "../../../../raft/replicate/legacy/determinism.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { lowerGuard, raiseGuard, RealWorldError } from "../../../../raft/testing/simulation.ts";

const nondeterministicCalls: readonly (readonly [() => unknown, string])[] = [
  [() => Math.random(), "context.random()"],
  [() => Date.now(), "context.clusterTimeMs"],
  [() => new Date(), "context.clusterTimeMs"],
  [() => Date(), "context.clusterTimeMs"],
  [() => performance.now(), "context.clusterTimeMs"],
  [() => crypto.randomUUID(), "context.random()"],
  [() => crypto.getRandomValues(new Uint8Array(1)), "context.random()"],
  [() => Reflect.get(Reflect.get(globalThis, "Temporal"), "Now").instant(), "context.clusterTimeMs"],
];

/** All functions and objects that could be replaced, by path. */
function globals(): ReadonlyMap<string, unknown> {
  const { crypto, performance } = globalThis;
  const temporal: object = Reflect.get(globalThis, "Temporal");
  const owners = {
    Math,
    Date,
    crypto,
    Crypto: Crypto.prototype,
    performance,
    Performance: Performance.prototype,
    temporal,
  };
  const found = new Map<string, unknown>([["Date", Date]]);
  for (const [owner, object] of Object.entries(owners)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(object))) {
      found.set(`${owner}.${name}`, value);
    }
  }
  return found;
}

function assertSame(found: ReadonlyMap<string, unknown>, expected: ReadonlyMap<string, unknown>): void {
  const names = [...expected.keys()];
  assertEquals([...found.keys()], names);
  assertEquals(names.filter((name) => !Object.is(found.get(name), expected.get(name))), []);
}

Deno.test("deterministic: clock and random functions throw during the call, and are restored afterwards", () => {
  const before = globals();
  for (const [use, instead] of nondeterministicCalls) {
    const error = assertThrows(() => deterministic(use), StateError);
    assert(error.message.includes(instead), error.message);
    use();
  }
  assertSame(globals(), before);
});

Deno.test("deterministic: the Date constructor works if it has arguments, and returns instances of Date", () => {
  class Day extends Date {}
  const [date, day, sum] = deterministic(
    () => [new Date(5), new Day(6), Date.UTC(1970, 0, 2) + Date.parse("1970-01-02")],
  );
  assertInstanceOf(date, Date);
  assertEquals(Object.getPrototypeOf(date), Date.prototype);
  assertInstanceOf(day, Day);
  assertEquals(sum, 2 * 86_400_000);
  assert(deterministic(() => date instanceof Date));
});

Deno.test("deterministic: a command can put dates into the state and change them", () => {
  const state = new PlainState<{ dates: Date[] }>({ dates: [new Date(1)] });
  deterministic(() =>
    state.run(({ dates }) => {
      dates.push(new Date(2));
      dates[0]!.setTime(3);
    })
  );
  assertEquals(state.read(({ dates }) => dates), [new Date(3), new Date(2)]);
});

Deno.test("deterministic: clocks and randomness stay disabled after a nested call has ended", () => {
  const before = globals();
  deterministic(() => {
    assertThrows(
      () =>
        deterministic(() => {
          throw new Error("inner");
        }),
      Error,
      "inner",
    );
    for (const [use] of nondeterministicCalls) assertThrows(use, StateError);
  });
  assertSame(globals(), before);
});

Deno.test("deterministic: a simulation's guard against real clocks and randomness is restored afterwards", () => {
  const before = globals();
  raiseGuard();
  try {
    const guarded = globals();
    for (const [use] of nondeterministicCalls) assertThrows(() => deterministic(use), StateError);
    assertSame(globals(), guarded);
    assertThrows(() => Date.now(), RealWorldError);
    assertThrows(() => crypto.randomUUID(), RealWorldError);
  } finally {
    lowerGuard();
  }
  assertSame(globals(), before);
});

Deno.test("random numbers: are equal for the same log position, differ for neighbouring positions, and are uniform in [0, 1)", () => {
  const draw = (index: number, term: number) => {
    const next = randomFrom(index, term);
    return Array.from({ length: 4 }, next);
  };
  assertEquals(draw(7, 2), draw(7, 2));
  const seen = new Set<number>();
  const tenths = Array<number>(10).fill(0);
  for (let index = 1; index <= 2_000; index++) {
    for (const number of [...draw(index, 1), ...draw(index, 2), ...draw(index + 2 ** 32, 1)]) {
      seen.add(number);
      tenths[Math.floor(number * 10)]!++;
    }
  }
  assertEquals(seen.size, 24_000);
  // Each tenth of the range gets 2,400 numbers on average, with a standard deviation of 46.
  assert(tenths.every((count) => count > 2_150 && count < 2_650), tenths.join());
});
