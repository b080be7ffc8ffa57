/**
 * Stands in for `@cliffy/command` where JSR cannot be reached. It covers only what the shell uses: a tree of commands
 * whose options and arguments are strings or integers. `npm:commander` tokenizes the command line. The stand-in
 * validates in the same order as the real package and prints the same messages, so that a program behaves the same with
 * either.
 *
 * @module
 */
export { Command } from "./command.ts";
export { ValidationError } from "./errors.ts";
