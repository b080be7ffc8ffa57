/**
 * The errors for data that no longer matches its hash: in memory, and in a snapshot.
 *
 * @module
 */
import { ShapeError } from "../../raft/common/encoding/fields.ts";

/** A part of the state has changed in memory. The node must stop, so that no snapshot of it replaces the log. */
export class CorruptStateError extends Error {
  /** `part` is a singular noun phrase. */
  constructor(part: string) {
    super(
      `Cannot continue: ${part} in memory is not what was written. The node's files are intact, so restart it. ` +
        "The cause is a bug in Balsa or in this version of the runtime, or faulty RAM; if it recurs, please report it",
    );
  }

  static ofValue(key: string): CorruptStateError {
    return new CorruptStateError(`the value of ${JSON.stringify(key)}`);
  }
}

/** A snapshot is well-formed, but was taken of a corrupt state. Releases up to 0.9.0 could write one. */
export class WrongContentsError extends ShapeError {}
