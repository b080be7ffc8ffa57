/**
 * The table of all commands of `balsa`. Importing it loads the whole package.
 *
 * @module
 */
import type { Command } from "../common/command.ts";
import type { Output } from "../common/output.ts";
import { clientCommands } from "./client.ts";
import { connectCommand } from "./connect.ts";
import { demoCommand } from "./demo.ts";
import { diskCommands } from "./disk.ts";
import { mapReduceCommands } from "./mapreduce.ts";
import { nodeCommand } from "./node.ts";
import { nodeKeyCommand } from "./node_key.ts";
import { replicateCommands } from "./replicate.ts";
import { shardCommands } from "./shards.ts";
import { snapshotCommands } from "./snapshot.ts";
import { shellCommand, startCommand } from "./start.ts";
import { tlsCommands } from "./tls.ts";

/** All commands, in the order of `docs/flags.md`. `common/help_groups.ts` has their order in help. */
export const commands: readonly Command<Output>[] = [
  startCommand,
  demoCommand,
  nodeCommand,
  shellCommand,
  ...clientCommands,
  ...replicateCommands,
  ...mapReduceCommands,
  ...shardCommands,
  connectCommand,
  ...snapshotCommands,
  ...diskCommands,
  ...tlsCommands,
  nodeKeyCommand,
];
