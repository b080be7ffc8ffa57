/**
 * `--data`: runs the node of a stopped store in this process, without a port. Commands call it like any other server.
 *
 * No signal needs a listener: every acknowledged write is on the disk, and the directory's lock ends with the process.
 *
 * @module
 */
import { KvServer, type NodeEvent } from "../../mod.ts";
import { shellWord, StorageError } from "../../raft/internal.ts";
import { offlineStoreOptions } from "../../raft/internal_node.ts";
import type { Flags } from "../common/command.ts";
import { CommandFailed } from "../common/failure.ts";
import type { Output } from "../common/output.ts";
import { type ClusterTarget, readIdentity, readTimeout } from "../common/target.ts";

/** The warnings about the directory's files. The others concern the operator of a running node. */
const shownWarnings: readonly NodeEvent["event"][] = ["damageFound", "writeDropped", "snapshotFailed"];

/** Opens the store in `--data`, runs `body`, and closes the store. */
export async function withOfflineStore<Result>(
  flags: Flags,
  output: Output,
  body: (target: ClusterTarget) => Promise<Result>,
): Promise<Result> {
  const directory = flags.directory("data");
  const timeoutMs = readTimeout(flags);
  // Nothing leaves the process, so certificates play no part.
  const { token } = readIdentity(flags, []);
  await using server = await startServer(directory, flags.text("cluster"), output).catch((error) => {
    throw withAdvice(error, directory);
  });
  // Otherwise `status` would describe a node that has not applied its log yet.
  await server.service.caughtUp({ timeoutMs: timeoutMs ?? Infinity });
  const { clientNetwork: network, ownNode } = server.service;
  return await body({ servers: [server.address], offline: { directory, network, ownNode }, token, timeoutMs, output });
}

async function startServer(directory: string, clusterName: string | null, output: Output): Promise<KvServer> {
  const options = await offlineStoreOptions(directory);
  return await KvServer.start({
    ...options,
    clusterName: clusterName ?? options.clusterName,
    // Refuses a call that needs a later cluster version.
    upgradeAfterMs: Infinity,
    // Otherwise the refusal would advise this option, which has no flag.
    busyTimeoutMs: 0,
    onEvent({ level, event, message }) {
      if (level === "error" || shownWarnings.includes(event)) output.note(`balsa: ${message}`);
    },
  });
}

function withAdvice(error: unknown, directory: string): unknown {
  if (!(error instanceof StorageError)) return error;
  switch (error.code) {
    case "locked":
      return new CommandFailed(
        `${error.message}\nTry again when it has ended. If it has a port, use --servers instead`,
      );
    case "corrupt":
      return new CommandFailed(`${error.message}\nSee: balsa disk verify ${shellWord(directory)}`);
    default:
      return error;
  }
}
