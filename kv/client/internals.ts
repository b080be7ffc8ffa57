/**
 * How Balsa's own modules reach the internal part of a public object, such as the core of a Clerk.
 *
 * A public member would be offered by editors, and could collide with a field of a program's subclass. A `WeakMap` would
 * fail if Balsa is loaded twice, as when a Clerk comes from a bundle and the HTTP API from the sources. So the part is a
 * property under a registered symbol, which no public type mentions.
 *
 * @module
 */

/**
 * One kind of internal part. Its owner chooses what to share, and keeps all else `#private`.
 *
 * @internal
 */
export class Internals<Owner extends object, Part extends object> {
  readonly #key: symbol;

  /** Two copies of Balsa find each other's parts by `name`. */
  constructor(name: string) {
    this.#key = Symbol.for(`balsa.${name}`);
  }

  /** Called by the owner's constructor. */
  attach(owner: Owner, part: Part): void {
    Object.defineProperty(owner, this.#key, { value: part, configurable: true });
  }

  /** The part may come from another copy, so do not test it with `instanceof`. */
  of(owner: Owner): Part {
    return Reflect.get(owner, this.#key) as Part;
  }
}
