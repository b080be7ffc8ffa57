/**
 * The help of `shell/node.ts`, which cannot use the shell's parser.
 *
 * @module
 */
import { nodeOptionRows } from "./node_settings.ts";

/** Returns the text that `--help` prints. */
export function nodeUsage(): string {
  const flags = nodeOptionRows.flatMap((
    [definition, help],
  ) => [`  ${definition.replace(/:[^>]*/, "")}`, `      ${help}`]);
  return [
    "Usage: deno run -A shell/node.ts --data <directory> [flags]",
    "",
    "Runs one node until it is stopped (Ctrl-C). With only --data, it is a cluster of one.",
    "To use the store, run `deno task shell` in a clone, or `balsa shell`.",
    "",
    ...flags,
    "",
    "`balsa node` also has --check, --config and the BALSA_* variables; see docs/flags.md.",
  ].join("\n");
}
