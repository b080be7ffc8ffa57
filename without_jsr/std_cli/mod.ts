/**
 * Stands in for `@std/cli` where JSR cannot be reached: `parseArgs` and `unicodeWidth`.
 *
 * @module
 */
export { parseArgs, type ParseOptions } from "./parse_args.ts";
export { unicodeWidth } from "./unicode_width.ts";
