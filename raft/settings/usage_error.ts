/**
 * The error for an invalid flag or setting.
 *
 * @module
 */

/** An invalid command line or setting. The message explains what to write instead. */
export class UsageError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "UsageError";
}
