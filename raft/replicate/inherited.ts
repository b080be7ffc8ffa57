/**
 * Decides what `object.constructor`, `object.hasOwnProperty` and the like yield if a state object has no such key.
 *
 * Libraries expect the members of `Object.prototype`. But in `accounts[name] ?? 0` the name is data, and a user who is
 * called "constructor" must not find a function there. A proxy cannot tell the two apart, so each run guesses:
 *
 * - In a command, a name is inherited unless it is one of the strings in the argument.
 * - In a read, whose inputs are unknown, a name is inherited only if the selector's source code has it after a dot.
 *
 * A run that disproves a guess is undone and repeated with the opposite guess. `__proto__` is always an ordinary key.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { StateError } from "./copy.ts";

const members = new Map<string, unknown>(
  ["constructor", "hasOwnProperty", "isPrototypeOf", "propertyIsEnumerable", "toLocaleString", "toString", "valueOf"]
    .map((name) => [name, Reflect.get(Object.prototype, name)]),
);

/** The guesses for one call of a command, or for one read. */
export class InheritedNames {
  /** The encoded argument of a command, or the selector of a read. */
  readonly #source: Uint8Array | ((state: never) => unknown) | undefined;
  /** Whether each name that was looked up is inherited. */
  #guesses: Map<string, boolean> | null = null;
  /** Names whose guess was corrected. Each is corrected at most once, which limits the number of runs. */
  #corrected: Set<string> | null = null;
  /** The last inherited name that this run has looked up. */
  #last: string | null = null;
  /** An inherited name that this run has also assigned, which shows that it is a key. */
  #assigned: string | null = null;

  constructor(source: Uint8Array | ((state: never) => unknown) | undefined) {
    this.#source = source;
  }

  /** Whether `name` can be inherited at all. */
  static has(name: string): boolean {
    return members.has(name);
  }

  /** Returns the value of a name that an object lacks; see {@link InheritedNames.has}. */
  lookUp(name: string): unknown {
    const guesses = this.#guesses ??= new Map<string, boolean>();
    if (!guesses.has(name)) guesses.set(name, this.#guess(name));
    if (!guesses.get(name)) return undefined;
    this.#last = name;
    return members.get(name);
  }

  #guess(name: string): boolean {
    const source = this.#source;
    if (source === undefined) return true;
    if (typeof source === "function") return Function.prototype.toString.call(source).includes(`.${name}`);
    // CBOR encodes a short string as 0x60 plus its length, followed by its bytes.
    const encoded = String.fromCharCode(0x60 + name.length) + name;
    return !Buffer.from(source.buffer, source.byteOffset, source.length).includes(encoded);
  }

  /** Records that the run has assigned a name after it got the inherited value from the same object. */
  onAssigned(name: string): void {
    if (!this.#corrected?.has(name)) this.#assigned ??= name;
  }

  /** Throws if the run has disproved a guess without failing. */
  assertConsistent(): void {
    if (this.#assigned !== null) throw new StateError(`${this.#assigned} is used as a key`);
  }

  /** Corrects the guess that may have made a run throw `error`. Returns whether the run should be repeated. */
  correct(error: unknown): boolean {
    if (this.#guesses === null) return false;
    const name = this.#assigned ?? this.#suspectOf(error, this.#guesses);
    this.#assigned = this.#last = null;
    if (name === null || this.#corrected?.has(name)) return false;
    (this.#corrected ??= new Set()).add(name);
    this.#guesses.set(name, !this.#guesses.get(name));
    return true;
  }

  #suspectOf(error: unknown, guesses: ReadonlyMap<string, boolean>): string | null {
    if (error instanceof StateError) return error.message.includes(" is a function") ? this.#last : null;
    if (!(error instanceof TypeError)) return null;
    // Only a call by its literal name reveals a member, so that data can never do so.
    for (const [name, isInherited] of guesses) {
      if (!isInherited && String(error.message).includes(`.${name} is not a function`)) return name;
    }
    return this.#last;
  }
}
