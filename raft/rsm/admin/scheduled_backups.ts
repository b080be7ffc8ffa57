/**
 * The scheduled backups of a service, which fetches its state as a client. See `raft/backup/scheduler.ts`.
 *
 * @module
 */
import { rm } from "node:fs/promises";
import type { SaveControls } from "../../backup/file.ts";
import { type BackupSchedule, Scheduler } from "../../backup/scheduler.ts";
import { realPlatform } from "../../server/open.ts";
import type { Service } from "../service/server/server.ts";
import type { ServiceOptions } from "../service/server/serving_node.ts";
import { BackupError, saveBackupOver } from "./backup.ts";

export { backupsKind, validateSchedule } from "../../server/backup_options.ts";
export type { BackupSchedule };

/** The part of the server that the scheduler uses. */
type SavingService = Pick<
  Service<unknown, unknown, unknown, unknown>,
  "ownAddresses" | "clientNetwork" | "status" | "emit" | "metrics"
>;

/** Saves backups while a service runs. */
export class BackupScheduler extends Scheduler {
  constructor(schedule: BackupSchedule, options: ServiceOptions, service: SavingService) {
    const { clock, random } = options.platform ?? realPlatform;
    super(schedule, {
      name: options.id,
      clock,
      random,
      emit: service.emit,
      metrics: service.metrics,
      clusterId: () => service.status().clusterId,
      save: (path, controls) => save(path, options, service, controls),
    });
  }
}

/** Saves a backup. The state comes from this server, or from a follower if this server is the leader. */
async function save(
  path: string,
  options: ServiceOptions,
  service: SavingService,
  { signal, onProgress }: Required<SaveControls>,
): Promise<void> {
  const { id, peers, clusterName = "balsa", tls, token } = options;
  const cluster = service.status().clusterId;
  const network = options.isPortless ? service.clientNetwork : realPlatform.network;
  const settings = { clusterName, tls, token, signal, onProgress };
  const own = peers?.[id] ?? "";
  const addresses = /:0*$/.test(own) || own === "" ? service.ownAddresses : [own];
  const saveFrom = async (addresses: readonly string[]): Promise<void> => {
    const { clusterId, node } = await saveBackupOver(network, path, addresses, settings);
    if (clusterId === cluster) return;
    await rm(path, { force: true });
    throw new BackupError(
      `Cannot save a backup of cluster ${cluster}: the state came from ${node} of cluster ${clusterId}; check the members' addresses`,
    );
  };
  await saveFrom(addresses).catch(async (error) => {
    // Try the other members, because this server's own address may be reachable only from other machines.
    const others = service.status().peers.map(({ address }) => address);
    if (signal.aborted || others.length === 0) throw error;
    await saveFrom(others);
  });
}
