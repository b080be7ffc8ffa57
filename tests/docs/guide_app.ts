/**
 * Prepares the apps of `docs/frameworks.md` to run as several instances.
 *
 * @module
 */
import { blockOf } from "./guide_blocks.ts";

/** Writes files to a folder, and lets them import Balsa and the guide's `serve.mjs`. */
export function writeApp(folder: string, files: Record<string, string>): void {
  const imports = {
    "@balsa/balsa": import.meta.resolve("../../mod.ts"),
    "@balsa/balsa/http": import.meta.resolve("../../kv/http/mod.ts"),
  };
  const shared = {
    "deno.json": JSON.stringify({ imports, lock: false }),
    "serve.mjs": blockOf("frameworks", "serve.mjs"),
  };
  for (const [name, text] of Object.entries({ ...files, ...shared })) {
    Deno.writeTextFileSync(`${folder}/${name}`, text);
  }
}

/** The guide's `balsa.mjs`, with the change that the guide describes for several instances. */
export const nodeModule: string = blockOf("frameworks", "balsa.mjs")
  .replace("{ KvServer }", "{ KvServer, nodeFromEnv }")
  .replace('dataDir: "./data/web"', "...nodeFromEnv()");

/** Returns the variables that {@link nodeModule} reads on instance `at`. The lists have an address for each instance. */
export function nodeVariables(
  at: number,
  nodes: readonly string[],
  monitors: readonly string[],
): Record<string, string> {
  return {
    BALSA_ID: `n${at}`,
    BALSA_LISTEN: nodes[at]!,
    BALSA_HTTP: monitors[at]!,
    BALSA_PEERS: nodes.map((address, at) => `n${at}=${address}`).join(),
    BALSA_DATA: `./data/n${at}`,
  };
}
