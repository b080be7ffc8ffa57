/**
 * Stands in for `@std/cli` where JSR cannot be reached: `parseArgs`.
 *
 * @module
 */
export { parseArgs, type ParseOptions } from "./parse_args.ts";
