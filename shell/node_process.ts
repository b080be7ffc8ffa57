/**
 * The process of one node, for `balsa start` or for a shard group. It uses no third-party package, and needs
 * permissions only for its ports and its directory.
 *
 * @module
 */
import { KvServer, ShardServer } from "../mod.ts";
import { fromArguments } from "./process/node_settings.ts";
import { runAsChild } from "./process/run_server.ts";

/** Runs the node that the arguments of this process describe. */
export function runNodeProcess(): Promise<never> {
  return runAsChild((options) => {
    const { shards } = fromArguments(Deno.args);
    return shards === undefined ? KvServer.start(options) : ShardServer.start({ ...options, ...shards });
  });
}

if (import.meta.main) await runNodeProcess();
