/**
 * The command line of a test process.
 *
 * @module
 */
import { configFlags } from "./deno_config.ts";

/** Returns the arguments of `deno` that run tests without a type check and with a time limit. */
export async function testArguments(): Promise<string[]> {
  return ["test", ...await configFlags(), "-A", "--no-check", "--parallel", "--preload=./tests/support/time_limit.ts"];
}
