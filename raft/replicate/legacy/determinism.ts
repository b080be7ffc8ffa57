/**
 * Makes the replay of the log entries of early 0.1 (cluster version 3) deterministic. Every replica runs their commands;
 * see `legacy/commands.ts`.
 *
 * @module
 */
import { StateError } from "../state/copy.ts";
import { replicatedMessages } from "../state/replicated_messages.ts";

// While such a command runs, nondeterministic functions are replaced with stubs. A stub throws an error that suggests
// an alternative. All replicas therefore reject the command on its first call, instead of diverging later.
//
// The stubs have no effect if a module has saved a reference to the original function (`const { random } = Math`). Nor
// do they cover the current time as formatted by `Intl.DateTimeFormat`, or values that depend on the host: time zone,
// locale, and the last digit of `Math.sin` and similar functions.

function refusal(name: string, instead: string): () => never {
  return () => {
    throw new StateError(replicatedMessages.nondeterministic(name, instead));
  };
}

const noRandom = refusal("Math.random()", "context.random()");
const noNow = refusal("Date.now()", "context.clusterTimeMs");
const noDate = refusal("Date without arguments", "new Date(context.clusterTimeMs)");
const noTimer = refusal("performance.now()", "context.clusterTimeMs");
const noUuid = refusal("crypto.randomUUID()", "context.random()");
const noValues = refusal("crypto.getRandomValues()", "context.random()");
const noTemporal = new Proxy({}, { get: refusal("Temporal.Now", "context.clusterTimeMs") });

/** A `Date` constructor that requires arguments. */
const DateWithoutNow: DateConstructor = new Proxy(Date, {
  construct: (target, values, self): Date => {
    if (values.length === 0) return noDate();
    return Reflect.construct(target, values, self === DateWithoutNow ? target : self);
  },
  apply: noDate,
});

// Read these globals only once. They are getters, and calling them for each command would take longer than all the rest
// of `deterministic`. On Node, reading `crypto` also loads a module, so that waits for the first command.
const { performance } = globalThis;
let crypto: typeof globalThis.crypto | undefined;
/** Not every runtime has Temporal, and the type declarations do not include it. */
const temporal: { Now?: unknown } = Reflect.get(globalThis, "Temporal") ?? {};

/**
 * Returns the object on which a method is defined. This is the prototype, unless the method was replaced on `object`
 * itself. The stub is installed on the returned object. A stub that shadowed an inherited method would have to be
 * deleted afterwards, and deleting a property is slow.
 */
function holderOf<Owner extends object>(object: Owner, name: keyof Owner): Owner {
  return Object.hasOwn(object, name) ? object : Object.getPrototypeOf(object);
}

/**
 * Runs a command with clocks and randomness disabled. The disabled functions throw errors that recommend
 * `context.random()` or `context.clusterTimeMs`.
 */
export function deterministic<Result>(command: () => Result): Result {
  crypto ??= globalThis.crypto;
  const timer = holderOf(performance, "now");
  const uuids = holderOf(crypto, "randomUUID");
  const values = holderOf(crypto, "getRandomValues");
  // Save the functions that are installed now. They may not be the built-in functions, for example in a simulation.
  const { random } = Math;
  const { Date: date } = globalThis;
  const dateNow = date.now;
  const timerNow = timer.now;
  const { randomUUID } = uuids;
  const { getRandomValues } = values;
  const { Now } = temporal;
  Math.random = noRandom;
  date.now = noNow;
  globalThis.Date = DateWithoutNow;
  timer.now = noTimer;
  uuids.randomUUID = noUuid;
  values.getRandomValues = noValues;
  temporal.Now = noTemporal;
  try {
    return command();
  } finally {
    Math.random = random;
    date.now = dateNow;
    globalThis.Date = date;
    timer.now = timerNow;
    uuids.randomUUID = randomUUID;
    values.getRandomValues = getRandomValues;
    temporal.Now = Now;
  }
}

/**
 * Returns a generator of random numbers in [0, 1) that yields the same sequence on every replica. The seed is the
 * command's position in the log, so each command has a different seed. The generator is sfc32 (Chris Doty-Humphrey,
 * PractRand).
 */
export function randomFrom(index: number, term: number): () => number {
  let a = index | 0;
  let b = Math.floor(index / 2 ** 32);
  let c = term | 0;
  let counter = 1;
  const next = (): number => {
    const sum = (a + b + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + sum) | 0;
    return sum >>> 0;
  };
  // Neighbouring seeds differ in only a few bits. After these rounds, the generator states differ in half of their
  // bits.
  for (let round = 0; round < 15; round++) next();
  // Use 53 random bits, as Math.random does, because programs derive ids from these numbers.
  return () => ((next() >>> 5) * 2 ** 26 + (next() >>> 6)) / 2 ** 53;
}
