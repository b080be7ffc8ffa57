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
import { fromArguments } from "./process/node_settings.ts";
import { nodeUsage } from "./process/node_usage.ts";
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

if (import.meta.main) await runNodeProcess();
