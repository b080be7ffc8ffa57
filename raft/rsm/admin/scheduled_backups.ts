/**
 * The backups that a service saves, on a schedule (`raft/backup/scheduler.ts`) or on demand. It fetches its state as a
 * client.
 *
 * @module
 */
import { rm } from "node:fs/promises";
import { type BackupInfo, backupTarget, type SaveControls } from "../../backup/file.ts";
import { type BackupSchedule, Scheduler } from "../../backup/scheduler.ts";
import { messageOf } from "../../common/errors/errors.ts";
import { realPlatform } from "../../server/open.ts";
import type { OwnNode } from "../service/client/contracts/own_node.ts";
import type { Service } from "../service/server/server.ts";
import type { ServiceOptions } from "../service/server/serving_node.ts";
import { BackupError, saveBackupOver } from "./backup.ts";

export { backupsKind, validateSchedule } from "../../server/backup_options.ts";
export type { BackupInfo, BackupSchedule };

type AnyService = Service<unknown, unknown, unknown, unknown>;

/** The part of the server that the scheduler uses. */
type SavingService = Pick<AnyService, "ownAddresses" | "clientNetwork" | "status" | "emit" | "metrics">;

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

/** Saves a backup as soon as the cluster has a leader. */
export async function saveOnDemand(
  path: string,
  options: ServiceOptions,
  service: SavingService & Pick<AnyService, "caughtUp" | "ownNode">,
): Promise<BackupInfo> {
  const target = backupTarget(path);
  await service.caughtUp().catch((cause) => {
    throw new BackupError(`Cannot save ${target}: ${messageOf(cause)}`, { cause });
  });
  // `ownNode` refuses another cluster's state before it can replace an earlier backup.
  return await save(target, options, service, { ownNode: service.ownNode });
}

/** Saves a backup. The state comes from this server, or from a follower if this server is the leader. */
async function save(
  path: string,
  options: ServiceOptions,
  service: SavingService,
  controls: SaveControls & { readonly ownNode?: OwnNode },
): Promise<BackupInfo> {
  const { id, peers, clusterName = "balsa", tls, token, platform = realPlatform } = options;
  const cluster = service.status().clusterId;
  const network = options.isPortless ? service.clientNetwork : platform.network;
  const settings = { clusterName, tls, token, ...controls };
  const own = peers?.[id] ?? "";
  const addresses = /:0*$/.test(own) || own === "" ? service.ownAddresses : [own];
  const saveFrom = async (addresses: readonly string[]): Promise<BackupInfo> => {
    const { node, ...info } = await saveBackupOver(network, path, addresses, settings);
    if (info.clusterId === cluster) return info;
    await rm(path, { force: true });
    throw new BackupError(
      `Cannot save a backup of cluster ${cluster}: the state came from ${node} of cluster ${info.clusterId}; check the members' addresses`,
    );
  };
  return await saveFrom(addresses).catch(async (error) => {
    // Try the other members, because this server's own address may be reachable only from other machines.
    const others = service.status().peers.map(({ address }) => address);
    if (controls.signal?.aborted || others.length === 0) throw error;
    return await saveFrom(others);
  });
}
