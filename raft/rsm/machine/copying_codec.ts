/**
 * Keeps a program's bytes apart from those of the log, which may still be written or sent to a follower.
 *
 * @module
 */
import { copyOfCommand } from "../../node/command_copy.ts";
import { cborCodec, type CommandCodec } from "./state_machine.ts";

/**
 * Wraps a machine's codec, or the default one. A decoded command may refer to the bytes that were read, and a custom
 * codec may also reuse the bytes that it returns.
 */
export function copyingCodec<Command>(custom: CommandCodec<Command> | undefined): CommandCodec<Command> {
  const codec = custom ?? cborCodec<Command>();
  return {
    encode: custom ? (command) => copyOfCommand(custom.encode(command)) : codec.encode,
    decode: (bytes) => codec.decode(new Uint8Array(bytes)),
    sinceOf: (command) => codec.sinceOf?.(command) ?? 0,
  };
}
