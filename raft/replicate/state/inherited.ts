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
 * - An installed package reads `constructor`, and the argument does not contain it (`property_reader.ts`). If the run
 *   then assigns to that name in the same object, or stores or returns the function, the package was looking up a key,
 *   and the run is repeated likewise.
 * - `isDeepStrictEqual` asks for `constructor`.
 *
 * The guesses miss a comparison of constructors in the program's other functions, or in a bundled library. It would find
 * that equal objects differ. So a run in which `constructor` has yielded undefined fails, unless it is evidently a key:
 * the command or selector has read it itself, the run assigns to it, or the program's own function has read it and the
 * argument contains it. The guesses also miss a call inside `try`, so the other names cause a warning.
 *
 * `__proto__` is always an ordinary key.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { warnAbout } from "../../common/arguments.ts";
import { rejectedFunctions, StateError } from "./copy.ts";
import { type AnyFunction, Readers } from "./property_reader.ts";

const members = new Map<string, unknown>(
  ["constructor", "hasOwnProperty", "isPrototypeOf", "propertyIsEnumerable", "toLocaleString", "toString", "valueOf"]
    .map((name) => [name, Reflect.get(Object.prototype, name)]),
);

/** The command or selector that is being run, and its encoded argument. */
export interface Invocation {
  readonly code?: AnyFunction | undefined;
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
  /** The names that an earlier run has assigned to after it got their inherited members. */
  #keys: Set<string> | null = null;
  /** The names that have yielded undefined in this run. */
  #hidden: Set<string> | null = null;
  /** Whether `constructor` has yielded undefined in this run to code that may have wanted the inherited member. */
  #isInDoubt = false;
  /** Whether this run has assigned to a key called `constructor`. */
  #hasConstructorKey = false;
  /** Whether a package has got the inherited `constructor` in this run. */
  #hasServedLibrary = false;
  #readers: Readers | null = null;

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

  /** Returns the value of a name that an object lacks, for the running `trap`; see {@link InheritedNames.has}. */
  lookUp(name: string, trap: AnyFunction): unknown {
    this.#guesses ??= new Map<string, boolean>();
    const guesses = this.#guesses;
    if (!guesses.has(name)) guesses.set(name, this.#guess(name));
    if (guesses.get(name)) {
      this.#last = name;
      return members.get(name);
    }
    if (name === "constructor") return this.#lookUpConstructor(trap);
    // A package that compares goes on to look for a custom `valueOf` or `toString`, and rightly finds none.
    if (this.#hasServedLibrary && (name === "valueOf" || name === "toString")) return undefined;
    this.#hidden ??= new Set();
    this.#hidden.add(name);
    return undefined;
  }

  #lookUpConstructor(trap: AnyFunction): unknown {
    this.#readers ??= new Readers(this.#invocation.code);
    const reader = this.#readers.of(trap);
    if (reader === "itself") return undefined;
    const isKey = this.#keys?.has("constructor") ?? false;
    const isInArgument = this.#isInArgument("constructor");
    if (reader === "library" && !isKey && !isInArgument) {
      this.#hasServedLibrary = true;
      return Object;
    }
    if (isComparing()) return Object;
    if (!isKey && (reader === "library" || !isInArgument)) this.#isInDoubt = true;
    return undefined;
  }

  /** Returns the error of a run that may have compared a hidden `constructor`; null for any other run. */
  doubt(cause?: unknown): StateError | null {
    if (!this.#isInDoubt || this.#hasConstructorKey) return null;
    return new StateError(
      'Cannot read "constructor" of an object in the state: it may mean a missing key or the inherited member. ' +
        "To compare, use isDeepStrictEqual from node:util, or give a library structuredClone(object). " +
        "To look up a key, check it with Object.hasOwn first, or use a Map",
      cause === undefined ? {} : { cause },
    );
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
          "is right if the name is a key. Otherwise the result may be wrong: use Object.hasOwn, or pass " +
          "structuredClone(object) to a library",
      );
    }
  }

  #guess(name: string): boolean {
    const { code } = this.#invocation;
    if (name !== "constructor" || code === undefined) return false;
    return Function.prototype.toString.call(code).includes(".constructor") && !this.#isInArgument(name);
  }

  #isInArgument(name: string): boolean {
    const { argument } = this.#invocation;
    // CBOR encodes a short string as 0x60 plus its length, followed by its bytes.
    const encoded = String.fromCharCode(0x60 + name.length) + name;
    return argument !== undefined &&
      Buffer.from(argument.buffer, argument.byteOffset, argument.length).includes(encoded);
  }

  /**
   * Records that the run has read the inherited member `name` from an object, and then assigned to `name` on that
   * object.
   */
  onAssigned(name: string): void {
    if (!this.#corrected?.has(name)) this.#assigned ??= name;
  }

  /** Records that the run has assigned to a key called `constructor`. */
  onConstructorKey(): void {
    this.#hasConstructorKey = true;
  }

  /**
   * Throws if the run has assigned to a name that was guessed to be inherited, which makes the run repeat. Also throws
   * its {@link doubt}.
   */
  assertConsistent(): void {
    if (this.#assigned !== null) throw new StateError(`${this.#assigned} is used as a key`);
    const doubt = this.doubt();
    if (doubt !== null) throw doubt;
  }

  /**
   * Corrects the guess that may have caused `error`, which a run has thrown. Returns whether the run should be
   * repeated.
   */
  correct(error: unknown): boolean {
    if (this.#guesses === null) return false;
    if (this.#hasServedLibrary && error instanceof StateError && rejectedFunctions.has(error)) {
      this.onAssigned("constructor");
    }
    this.#hasServedLibrary = false;
    if (this.#assigned !== null) {
      this.#keys ??= new Set();
      this.#keys.add(this.#assigned);
    }
    const name = this.#assigned ?? this.#suspectOf(error, this.#guesses);
    this.#assigned = null;
    this.#last = null;
    if (name === null || this.#corrected?.has(name)) return false;
    this.#corrected ??= new Set();
    this.#corrected.add(name);
    this.#hidden = null;
    this.#isInDoubt = false;
    this.#hasConstructorKey = false;
    this.#guesses.set(name, !this.#keys?.has(name) && !this.#guesses.get(name));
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
