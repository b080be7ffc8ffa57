/**
 * The process of one node, for `node.ts`, `balsa start` or a shard group. It uses no third-party package, and needs
 * permissions only for its ports and its directory. It imports only what it runs, since loading modules takes most of
 * the time that a node needs to start.
 *
 * Earlier READMEs named this file, so it keeps its path.
 *
 * @module
 */
import { KvServer } from "../kv/kv_server.ts";
import { fromArguments, nodeOptionRows } from "./process/node_settings.ts";
import { runAsChild } from "./process/run_server.ts";

/** Runs the node that the arguments of this process describe. */
export function runNodeProcess(): Promise<never> {
  if (Deno.args.includes("--help") || Deno.args.includes("-h")) {
    console.log(nodeUsage());
    Deno.exit();
  }
  return runAsChild(async (options) => {
    const { shards } = fromArguments(Deno.args);
    if (shards === undefined) return await KvServer.start(options);
    const { ShardServer } = await import("../kv/shards/server/server.ts");
    return await ShardServer.start({ ...options, ...shards });
  });
}

/** Returns the text that `--help` prints. This program cannot use the shell's parser. */
function nodeUsage(): string {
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

if (import.meta.main) await runNodeProcess();
