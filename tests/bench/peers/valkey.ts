/**
 * A Valkey primary with two replicas, which all sync every write. Like three Balsa nodes, they acknowledge a put when
 * two have it on disk (see `valkey_client.ts`). Unlike them, they have no failover.
 *
 * @module
 */
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { outputOf, type Packages, type PeerProcesses } from "./processes.ts";

/** What the servers and their client need. */
export const valkeyPackages: Packages = {
  "valkey-server": "valkey-server",
  "valkey-tools": "valkey-cli",
  "npm": "npm",
};

/** How to get Valkey where the system has no package of it. */
export const valkeyAdvice =
  "install npm, run `micromamba create -p DIR -c conda-forge valkey-server`, and append DIR/bin to the PATH";

/** The flags with which Redis and Valkey listen on loopback, and sync each write before they reply. */
export const durableFlags = ["--bind", "127.0.0.1", "--appendonly", "yes", "--appendfsync", "always", "--save", ""];

export const bullMqPackage = "bullmq@6.9";

/** Installs ioredis in `directory`, and any other packages. */
export async function installIoredis(directory: string, ...others: string[]): Promise<void> {
  await outputOf("npm", ["install", "--prefer-offline", "--no-audit", "--prefix", directory, "ioredis@6", ...others]);
}

const serverPrefix = "server-";

/** Returns the directory of each server's log. A rewrite replaces the file that matches {@link baseFile}. */
export function logDirectories({ directory }: PeerProcesses): string[] {
  const servers = [...Deno.readDirSync(directory)].filter(({ name }) => name.startsWith(serverPrefix));
  return servers.map(({ name }) => `${directory}/${name}/appendonlydir`);
}

/** The snapshot with which a log begins. */
export const baseFile = /^appendonly\.aof\.(\d+)\.base\./;

/** Starts the servers. Returns the primary's port once the replicas are online. */
export async function startValkey(processes: PeerProcesses, replicas = 2): Promise<number> {
  const ports = freePorts(1 + replicas);
  const [primary = 0] = ports;
  for (const port of ports) {
    const directory = await Deno.makeTempDir({ dir: processes.directory, prefix: serverPrefix });
    const flags = ["--port", `${port}`, "--dir", directory, "--tcp-backlog", "4096", "--repl-diskless-sync-delay", "0"];
    if (port !== primary) flags.push("--replicaof", "127.0.0.1", `${primary}`);
    processes.start("valkey-server", [...flags, ...durableFlags]);
  }
  await until("Valkey and its replicas are online", async () => {
    const info = await outputOf("valkey-cli", ["-p", `${primary}`, "info", "replication"]).catch(() => "");
    return info.includes("role:master") && (info.match(/state=online/g) ?? []).length === replicas;
  });
  return primary;
}
