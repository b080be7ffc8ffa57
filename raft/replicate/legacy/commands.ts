/**
 * Runs the log entries of early 0.1, which predate cluster version 4. Such an entry contains the name
 * and argument of a command, and every replica runs the command. It must behave exactly as in that release, because the
 * meaning of a log entry never changes. The state's proxies therefore keep their behaviour of that release in a
 * transaction of the kind "oldCommand".
 *
 * @module
 */
import { ShapeError } from "../../common/encoding/fields.ts";
import type { CommandContext } from "../../rsm/service/served_machine.ts";
import { encodeResult, messageOf, type ObjectCommand, type ObjectResult } from "../program/object_protocol.ts";
import type { Program } from "../program/program.ts";
import { StateBrokenError, StateError } from "../state/copy.ts";
import { replicatedMessages } from "../state/replicated_messages.ts";
import { decodePlain } from "../state/codec.ts";
import type { PlainState } from "../state/state.ts";
import { deterministic, randomFrom } from "./determinism.ts";

/** The result of a command that such an entry cannot run. Never reword it. */
const needsUpgrade = {
  kind: "wrong",
  message: "The command uses context.after or context.cancel, which require cluster version 7",
  code: "clusterVersion",
} as const satisfies ObjectResult;

/** What an old command needs of the `ObjectMachine`. */
interface Machine<State extends object> {
  readonly state: PlainState<State>;
  readonly program: Program<State>;
  readonly isInitialized: boolean;
}

/** Runs a command on the committed state. Throws, and so stops the node, if the program lacks the command. */
export function runOldCommand<State extends object>(
  machine: Machine<State>,
  command: ObjectCommand,
  { sequence, clusterTimeMs }: CommandContext,
): ObjectResult {
  if (!machine.isInitialized) return { kind: "threw", message: replicatedMessages.notInitialized };
  if (command.kind !== "call") return needsUpgrade;
  const run = machine.program.command(command.name);
  if (run === undefined) {
    const problem = machine.program.lacks("this version of the program", command.name);
    throw new ShapeError(`${problem}. If another version has it, start this node with that one`);
  }
  const context = { clusterTimeMs, random: randomFrom(sequence, 0), after: noSchedule, cancel: noSchedule };
  try {
    const value = machine.state.run((state) => {
      const argument = decodePlain(command.argument);
      const returned = deterministic(() => run(state, argument, context));
      // `PlainState.run` throws if the result is a promise, and suppresses any later rejection of that promise.
      if (returned instanceof Promise) return returned as never;
      return encodeResult(returned);
    });
    return { kind: "done", value };
  } catch (error) {
    if (error instanceof StateBrokenError) throw error;
    return { kind: error instanceof StateError ? "wrong" : "threw", message: messageOf(error) };
  }
}

/**
 * Serves as `context.after` and `context.cancel` for commands of old log entries. The release that wrote those entries
 * had neither function, so a call of either one threw, and the command's result had the kind "threw". This function
 * throws a plain Error to give that result. A StateError would give the kind "wrong".
 */
function noSchedule(): never {
  throw new Error(needsUpgrade.message);
}
