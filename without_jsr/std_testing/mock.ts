/**
 * Stands in for `stub` of `@std/testing/mock` where JSR cannot be reached.
 *
 * @module
 */
import { mock } from "node:test";

type Method = (...args: unknown[]) => unknown;

/** Replaces a method with `fake` until the result is disposed. Like the real `stub`, it refuses to replace a stub. */
export function stub<Self extends object, Name extends keyof Self & string>(
  self: Self,
  name: Name,
  fake: Self[Name],
): Disposable {
  const methods = self as Record<string, Method>;
  if ("mock" in Object(methods[name])) throw new Error("Cannot stub: already spying on instance method");
  const replaced = mock.method(methods, name as string, fake as Method);
  return { [Symbol.dispose]: () => replaced.mock.restore() };
}
