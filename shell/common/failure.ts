/**
 * The ways in which a command can fail: the usage is wrong (exit code 2), the command was not carried out (exit code
 * 1), the outcome is unknown (exit code 3), or Balsa has a bug. A stack trace is shown only for a bug.
 *
 * The child processes that run Raft nodes use this module too. They should not load the shell's dependencies, so this
 * module imports no other module of the shell.
 *
 * @module
 */
import { didYouMean, flagOfOption, UsageError } from "../../raft/internal.ts";

export { didYouMean, UsageError };

/** Exit code of a command that succeeded. */
export const exitOk = 0;
/** Exit code of a command that failed. */
export const exitFailed = 1;
/** Exit code for an invalid command line. */
export const exitUsage = 2;
/** Exit code of a command that may have taken effect, or may still do so. The caller should check before retrying. */
export const exitUnknown = 3;

/** A command that failed for an expected reason. */
export class CommandFailed extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "CommandFailed";
  /** Exit code of the process. */
  readonly exitCode: number;

  /** `message` is shown to the user. */
  constructor(message: string, exitCode: number = exitFailed) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** The message and the exit code for an error. */
export interface Failure {
  /** One or more lines, without a trailing newline. */
  readonly message: string;
  /** {@link exitFailed}, {@link exitUsage} or {@link exitUnknown}; or the exit code of a child process. */
  readonly exitCode: number;
}

/** Names of errors that mean a bug in Balsa. */
const bugs = new Set(["TypeError", "ReferenceError", "RangeError", "SyntaxError", "AssertionError", "InvariantError"]);

/** Options that only some commands have, as flags of the same name. */
const commandOptions = ["api", "group", "controllers", "token"];

/** Returns the flag for an option that a message of the library names in backticks. Other words stay as they are. */
function flagOf(option: string): string {
  if (option === "tls") return "--tls-cert with --tls-key and --tls-ca";
  if (commandOptions.includes(option)) return `--${option}`;
  return flagOfOption(option) ?? `\`${option}\``;
}

/** Returns the message and the exit code for a thrown value. */
export function describeFailure(error: unknown): Failure {
  if (error instanceof UsageError) return { message: error.message, exitCode: exitUsage };
  if (error instanceof Error && error.name === "NodeOptionsError") {
    return { message: error.message.replaceAll(/`(\w+)`/g, (_, option) => flagOf(option)), exitCode: exitUsage };
  }
  if (error instanceof CommandFailed) return { message: error.message, exitCode: error.exitCode };
  if (!(error instanceof Error)) return { message: String(error), exitCode: exitFailed };
  if (bugs.has(error.name)) {
    return {
      message: `This is a bug in Balsa; please report it with these lines:\n${error.stack ?? String(error)}`,
      exitCode: exitFailed,
    };
  }
  return {
    message: error.message === "" ? error.name : error.message,
    exitCode: isOutcomeUnknown(error) ? exitUnknown : exitFailed,
  };
}

/** Returns whether a failed call may have been executed. */
export function isOutcomeUnknown(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  return ("code" in error && error.code === "unknown") || ("outcome" in error && error.outcome === "unknown");
}
