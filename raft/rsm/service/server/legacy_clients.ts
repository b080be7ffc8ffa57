/**
 * Serves the clients of release 0.1. A command of theirs may need a newer form to keep the meaning that it had in that
 * release.
 *
 * @module
 */
import { ServiceProtocol, type SessionCommand } from "../protocol.ts";
import type { Protocol } from "../served_machine.ts";
import { type Batch, isBatch } from "./batch_entries.ts";

/** A command with its encoding. */
interface Encoded<Command> {
  readonly command: SessionCommand<Command>;
  readonly entry: Uint8Array;
}

/** Replaces the commands of an earlier release's client; see `Protocol.commandFor`. */
export function translated<Command, Result, Query, Answer>(
  protocol: Protocol<Command, Result, Query, Answer>,
  request: Encoded<Command>,
  clientVersion: number,
  clusterVersion: number,
): Encoded<Command> {
  const { command } = request;
  const { commandFor } = protocol;
  if (commandFor === undefined || clientVersion >= clusterVersion || !isBatch(command)) return request;
  const commands = command.commands.map((one) => one && commandFor(one, clientVersion, clusterVersion));
  if (commands.every((one, at) => one === command.commands[at])) return request;
  const changed = { ...command, commands } as Batch<Command>;
  return { command: changed, entry: new ServiceProtocol(protocol).encode(changed) };
}
