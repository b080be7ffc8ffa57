/**
 * `node-key`: creates the key with which nodes without TLS recognize each other.
 *
 * @module
 */
import { shellWord } from "../../raft/internal.ts";
import type { Command } from "../common/command.ts";
import type { Output } from "../common/output.ts";
import { createNodeKey } from "../process/node_key_file.ts";

/** The `node-key` command. */
export const nodeKeyCommand: Command<Output> = {
  name: "node-key",
  arguments: "<file:file>",
  description: "Create the key of a cluster with tokens and without TLS. An existing file is kept.",
  async run(output, _flags, [file = ""]) {
    const outcome = await createNodeKey(file) ? `Created ${file}` : `${file} exists, and is kept`;
    output.note(`${outcome}. Start each node with BALSA_NODE_KEY=${shellWord(file)}, or with --node-key`);
  },
};
