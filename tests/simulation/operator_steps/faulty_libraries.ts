/**
 * Today's store with deliberate faults, which show that the checks of `run_sequence.ts` can fail. A library has state,
 * so each run needs a new one.
 *
 * @module
 */
import { KvServer, type KvServerOptions, ReplicatedStateMachine } from "../../../mod.ts";
import type { Library } from "./layers.ts";
import { dataDir } from "./machine.ts";

function libraryWith(start: (options: KvServerOptions) => Promise<KvServer>): Library {
  return { KvServer: { start }, ReplicatedStateMachine };
}

/** A node that has lost its directory bootstraps a cluster of its own, where the others cannot reach it. */
export function bootstrapsAlone(): Library {
  const listen = "127.0.0.1:7099";
  const started = new Set<string>();
  return libraryWith(async (options) => {
    const { id = "", platform } = options;
    const isLost = started.has(id) && (await platform?.fileSystem(dataDir).list())?.length === 0;
    started.add(id);
    return KvServer.start(isLost ? { ...options, listen, peers: { [id]: listen } } : options);
  });
}

/** The other nodes give way to a node that restarts. */
export function givesWay(): Library {
  const servers = new Map<string, KvServer>();
  return libraryWith(async (options) => {
    const { id = "" } = options;
    if (servers.delete(id)) await Promise.all([...servers.values()].map((other) => other.close()));
    const server = await KvServer.start(options);
    servers.set(id, server);
    return server;
  });
}

/** A node that waits for its operator does not say so. */
export function givesNoAdvice(): Library {
  return libraryWith(async (options) => {
    const server = await KvServer.start(options);
    const { node } = server.service;
    const status = node.status.bind(node);
    node.status = () => ({ ...status(), waiting: "" });
    return server;
  });
}
