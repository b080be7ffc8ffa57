/**
 * Recognizes and describes thrown values, also where a plain `instanceof` fails: across realms, and across copies of
 * this library.
 *
 * @module
 */

/** Whether a value is an error of any realm. Jest runs tests in a realm other than that of Node's own errors. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** Returns the message of a thrown value. */
export function messageOf(error: unknown): string {
  return isError(error) ? error.message : String(error);
}

/**
 * Makes `instanceof` accept the errors of the same class in other copies of this library. Next.js, for example, loads
 * one copy for pages and one for routes. `name` identifies the class, whose own name a minifier may change.
 */
export function shareAcrossCopies(errorClass: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`balsa.${name}`);
  Object.defineProperty(errorClass.prototype, brand, { value: true });
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A subclass inherits this method, but must not accept all instances of its parent.
      if (this !== errorClass) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}
