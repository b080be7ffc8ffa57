/**
 * Hands the secret of a token that may be in force to the caller of a failed `add`. The cluster stores only a hash, so
 * there is no other copy. If the token is the cluster's first, its loss locks everybody out.
 *
 * @module
 */

/** Ends the message of an error that has a `secret`. */
export const secretAdvice = "; the token may be in force, so keep the error's `secret`";

/**
 * Sets an error's `secret`, so that logs do not show it. It is an inherited getter, because some loggers print even the
 * own properties that are not enumerable, as `JSON.stringify(error, Object.getOwnPropertyNames(error))` does.
 */
export function withSecret<Failure extends Error>(error: Failure, secret: string): Failure {
  const prototype = Object.create(Object.getPrototypeOf(error), { secret: { get: () => secret } });
  return Object.setPrototypeOf(error, prototype);
}
