/**
 * The encoding that a coordinator shares with its clients.
 *
 * @module
 */
import { type Command, commandFrom, type CommandResult, resultFrom } from "./protocol.ts";
import { type CoordinatorQuery, type MapReduceStatus, queryFrom, statusFrom } from "./status.ts";
import { valueShape } from "../../raft/common/encoding/shape.ts";
import type { Protocol } from "../../raft/rsm/service/served_machine.ts";

/** Encodes a coordinator's commands, results, queries and answers. */
export const coordinatorProtocol: Protocol<Command, CommandResult, CoordinatorQuery, MapReduceStatus> = {
  command: valueShape((command) => command, commandFrom),
  result: valueShape((result) => result, resultFrom),
  query: valueShape((query) => query, queryFrom),
  answer: valueShape((status) => status, statusFrom),
};
