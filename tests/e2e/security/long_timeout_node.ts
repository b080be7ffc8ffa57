/**
 * A node process with an election timeout of 1.5 s, for tests that expect a stable leader under heavy load. When tests
 * run in parallel, a process may wait for a CPU for longer than the default election timeout of 300 ms.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { KvServer } from "../../../kv/mod.ts";
import { nodeCommandLine, type NodeSettings } from "../../../shell/process/node_settings.ts";
import { runAsChild } from "../../../shell/process/run_server.ts";

/** Returns the usual command line of a node, with this module as its script. */
export function longTimeoutCommandLine(settings: NodeSettings): string[] {
  return nodeCommandLine(settings).map((word) =>
    word.endsWith("/node_process.ts") ? fileURLToPath(import.meta.url) : word
  );
}

if (import.meta.main) {
  await runAsChild((options) => KvServer.start({ ...options, timing: { electionTimeoutTicks: 60 } }));
}
