/**
 * Decides the value of `object.constructor`, `object.hasOwnProperty` and similar properties if `object` is in the state
 * and has no such key.
 *
 * Libraries expect the members of `Object.prototype`. But in `accounts[name] ?? 0` the name is data: for a user called
 * "constructor", the result must be 0, not a function. Commands and reads see the state through proxies, which cannot
 * distinguish the two uses. So this module makes a guess for each *run* (one execution of a command or a read). By
 * default, a name is an ordinary key. It yields the inherited member only in these cases:
 *
 * - A run has thrown a TypeError such as "x.hasOwnProperty is not a function". The run is then undone, and repeated
 *   with that member inherited.
 * - The source code of the command or selector contains `.constructor`, and the argument does not contain the string
 *   "constructor". If the run then uses the name as a key after all, the run is repeated with `constructor` as an
 *   ordinary key.
 * - `isDeepStrictEqual` asks for `constructor`.
 *
 * The guesses miss a library that compares constructors, and a call inside `try`. So a name that has yielded undefined
 * in the last run causes a warning.
 *
 * `__proto__` is always an ordinary key.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { warnAbout } from "../../common/arguments.ts";
import { rejectedFunctions, StateError } from "./copy.ts";

const members = new Map<string, unknown>(
  ["constructor", "hasOwnProperty", "isPrototypeOf", "propertyIsEnumerable", "toLocaleString", "toString", "valueOf"]
    .map((name) => [name, Reflect.get(Object.prototype, name)]),
);

/** The command or selector that is being run, and its encoded argument. */
export interface Invocation {
  readonly code?: ((...values: never[]) => unknown) | undefined;
  readonly argument?: Uint8Array;
}

/** The guesses for one call of a command, or for one read. */
export class InheritedNames {
  readonly #invocation: Invocation;
  /** Whether each name that was looked up is inherited. */
  #guesses: Map<string, boolean> | null = null;
  /** Names whose guess was corrected. Each is corrected at most once, which limits the number of runs. */
  #corrected: Set<string> | null = null;
  /** The last inherited name that this run has looked up. */
  #last: string | null = null;
  /**
   * A name that was guessed to be inherited, but that this run has assigned to. The assignment shows that the name is
   * really a key.
   */
  #assigned: string | null = null;
  /** The names that have yielded undefined in this run. */
  #hidden: Set<string> | null = null;

  constructor(invocation: Invocation) {
    this.#invocation = invocation;
  }

  /** Whether `name` can be inherited at all. */
  static has(name: string): boolean {
    return members.has(name);
  }

  /** Whether a name that was first guessed to be inherited is now treated as an ordinary key. */
  get hasWithdrawn(): boolean {
    return [...this.#corrected ?? []].some((name) => !this.#guesses?.get(name));
  }

  /** Returns the value of a name that an object lacks; see {@link InheritedNames.has}. */
  lookUp(name: string): unknown {
    this.#guesses ??= new Map<string, boolean>();
    const guesses = this.#guesses;
    if (!guesses.has(name)) guesses.set(name, this.#guess(name));
    if (guesses.get(name)) {
      this.#last = name;
      return members.get(name);
    }
    if (name === "constructor" && isComparing()) return Object;
    this.#hidden ??= new Set();
    this.#hidden.add(name);
    return undefined;
  }

  /** Warns that the last run may have computed another result than JavaScript would; once for each function and name. */
  warnOfHidden(): void {
    if (this.#hidden === null) return;
    const functionName = this.#invocation.code?.name;
    const reader = functionName ? `${functionName}()` : "a command or selector";
    for (const name of this.#hidden) {
      warnAbout(
        `inherited ${name} in ${reader}`,
        `${reader} read "${name}" of an object in the state, and got undefined instead of the inherited member. That ` +
          "is right if the name is a key. Otherwise the result may be wrong, as with fast-deep-equal and dequal: use " +
          "isDeepStrictEqual from node:util or Object.hasOwn, or pass structuredClone(object) to the library",
      );
    }
  }

  #guess(name: string): boolean {
    const { code, argument } = this.#invocation;
    if (name !== "constructor" || code === undefined) return false;
    if (!Function.prototype.toString.call(code).includes(".constructor")) return false;
    // CBOR encodes a short string as 0x60 plus its length, followed by its bytes.
    const encoded = String.fromCharCode(0x60 + name.length) + name;
    return argument === undefined ||
      !Buffer.from(argument.buffer, argument.byteOffset, argument.length).includes(encoded);
  }

  /**
   * Records that the run has read the inherited member `name` from an object, and then assigned to `name` on that
   * object.
   */
  onAssigned(name: string): void {
    if (this.#guesses?.get(name) && !this.#corrected?.has(name)) this.#assigned ??= name;
  }

  /** Throws if the run has assigned to a name that was guessed to be inherited. The error makes the run repeat. */
  assertConsistent(): void {
    if (this.#assigned !== null) throw new StateError(`${this.#assigned} is used as a key`);
  }

  /**
   * Corrects the guess that may have caused `error`, which a run has thrown. Returns whether the run should be
   * repeated.
   */
  correct(error: unknown): boolean {
    if (this.#guesses === null) return false;
    const name = this.#assigned ?? this.#suspectOf(error, this.#guesses);
    this.#assigned = null;
    this.#last = null;
    if (name === null || this.#corrected?.has(name)) return false;
    this.#corrected ??= new Set();
    this.#corrected.add(name);
    this.#hidden = null;
    this.#guesses.set(name, !this.#guesses.get(name));
    return true;
  }

  #suspectOf(error: unknown, guesses: ReadonlyMap<string, boolean>): string | null {
    if (error instanceof StateError) return rejectedFunctions.has(error) ? this.#last : null;
    if (!(error instanceof TypeError)) return null;
    // Match only a call that is spelled out in the source, as in `x.toString()`. A name that comes from data, as in
    // `x[name]()`, must never become inherited.
    for (const [name, isInherited] of guesses) {
      if (!isInherited && String(error.message).includes(`.${name} is not a function`)) return name;
    }
    return this.#last;
  }
}

/** Whether the runtime's `isDeepStrictEqual` is running. It compares the constructors of objects. */
function isComparing(): boolean {
  const stack = String(new Error().stack);
  // The second name is Bun's.
  return stack.includes("internal/util/comparisons") || stack.includes("jsFunctionIsDeepStrictEqual");
}
