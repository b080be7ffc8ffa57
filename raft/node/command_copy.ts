/**
 * Takes ownership of a caller's command.
 *
 * @module
 */
import { isBytes } from "../common/arguments.ts";
import { describeType } from "../common/encoding/fields.ts";

/** Copies an encoded command. Throws if it is not bytes, because a copy would then be another command. */
export function copyOfCommand(encoded: Uint8Array): Uint8Array {
  if (isBytes(encoded)) return new Uint8Array(encoded);
  throw new TypeError(`Cannot submit a command: it is encoded as ${describeType(encoded)}; encode it as a Uint8Array`);
}
