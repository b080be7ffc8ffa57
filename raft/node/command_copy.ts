/**
 * Takes ownership of a caller's command.
 *
 * @module
 */
import { isBytes } from "../common/arguments.ts";
import { Pool } from "../common/encoding/cbor_writer.ts";
import { describeType } from "../common/encoding/fields.ts";

/** The copies share buffers, so they are for the log alone. A program receives bytes with a buffer of their own. */
const pool = new Pool();

/** Copies an encoded command. Throws if it is not bytes, because a copy would then be another command. */
export function copyOfCommand(encoded: Uint8Array): Uint8Array {
  if (isBytes(encoded)) return pool.copy(encoded, 0, encoded.length);
  throw new TypeError(`Cannot submit a command: it is encoded as ${describeType(encoded)}; encode it as a Uint8Array`);
}
