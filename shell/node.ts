/**
 * Runs one node of a store. It takes the flags of `balsa node`, but needs no package from a registry.
 *
 * @example
 * ```sh
 * deno run -A shell/node.ts --data ./data/node
 * ```
 *
 * @module
 */
import { runNodeProcess } from "./node_process.ts";

if (import.meta.main) await runNodeProcess();
