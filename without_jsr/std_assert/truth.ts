import { AssertionError, format, suffix } from "./assertion_error.ts";

/** Asserts that a value is truthy. */
export function assert(value: unknown, message = ""): asserts value {
  if (!value) throw new AssertionError(message);
}

/** Asserts that two values are the same, by `Object.is`. */
export function assertStrictEquals<T>(
  actual: unknown,
  expected: T,
  message?: string,
): asserts actual is T {
  if (Object.is(actual, expected)) return;
  const actualText = format(actual);
  const expectedText = format(expected);
  if (actualText === expectedText) {
    throw new AssertionError(
      `Values have the same structure but are not reference-equal${suffix(message)}\n\n    ${actualText}\n`,
    );
  }
  throw new AssertionError(
    `Values are not strictly equal${suffix(message)}\n  actual: ${actualText}\nexpected: ${expectedText}`,
  );
}

/** Asserts that two values are not the same, by `Object.is`. */
export function assertNotStrictEquals<T>(
  actual: T,
  expected: T,
  message?: string,
): void {
  if (!Object.is(actual, expected)) return;
  throw new AssertionError(
    `Expected "actual" to not be strictly equal to: ${format(actual)}${suffix(message)}`,
  );
}

function nameOfType(value: unknown): string {
  if (value === null) return "null";
  if (typeof value !== "object") return typeof value;
  return value.constructor?.name ?? "Object";
}

/** Asserts that a value is an instance of a class. */
export function assertInstanceOf<T>(
  actual: unknown,
  expectedClass: abstract new (...args: never[]) => T,
  message?: string,
): asserts actual is T {
  if (actual instanceof expectedClass) return;
  throw new AssertionError(
    `Expected object to be an instance of "${expectedClass.name}" but was "${nameOfType(actual)}"${suffix(message)}`,
  );
}
