/**
 * Keeps a program's bytes apart from those of the log, which may still be written or sent to a follower.
 *
 * @module
 */
import { copyOfCommand } from "../../node/command_copy.ts";
import type { CommandCodec } from "./state_machine.ts";

/** Wraps a codec that may reuse the bytes that it returns, and whose commands may refer to the bytes that it reads. */
export function copyingCodec<Command>(codec: CommandCodec<Command>): CommandCodec<Command> {
  return {
    encode: (command) => copyOfCommand(codec.encode(command)),
    decode: (bytes) => codec.decode(new Uint8Array(bytes)),
    sinceOf: (command) => codec.sinceOf?.(command) ?? 0,
  };
}
