/**
 * Stands in for `@cliffy/command` where JSR cannot be reached. It covers only what the shell uses: a tree of commands with string and
 * integer options and arguments. `npm:commander` tokenizes the command line. The order of checks and the messages follow the real
 * package, so that the same program runs on both.
 *
 * @module
 */
export { Command } from "./command.ts";
export { ValidationError } from "./errors.ts";
