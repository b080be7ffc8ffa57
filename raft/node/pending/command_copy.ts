/**
 * Takes ownership of a caller's command.
 *
 * @module
 */
import { isBytes } from "../../common/encoding/realms.ts";
import type { Pool } from "../../common/encoding/cbor_writer.ts";
import { describeType } from "../../common/encoding/fields.ts";

/**
 * Copies an encoded command. Throws if it is not bytes, because a copy would then be another command.
 *
 * A `pool` must serve a single log, or each entry of a quiet log would retain a chunk that a busy one has filled. Give
 * none if the storage or the transport may be a program's: a structured clone of an entry copies its whole chunk.
 */
export function copyOfCommand(encoded: Uint8Array, pool?: Pool): Uint8Array {
  if (isBytes(encoded)) return pool?.copy(encoded, 0, encoded.length) ?? new Uint8Array(encoded);
  throw new TypeError(`Cannot submit a command: it is encoded as ${describeType(encoded)}; encode it as a Uint8Array`);
}
