/**
 * Starts the store's state machine as a replicated service, with the background tasks of its leader.
 *
 * @module
 */
import { realPlatform } from "../../raft/embed/open.ts";
import type { Clock } from "../../raft/ports/clock.ts";
import { Service, type ServiceOptions, type ServiceRules } from "../../raft/service/server/server.ts";
import { KvMachine } from "../machine/machine.ts";
import type { KvAnswer } from "../operations/answers.ts";
import { type Operation, rejectInternalOperation } from "../operations/mod.ts";
import type { KvQuery } from "../operations/queries.ts";
import type { Outcome, Store } from "../state/store.ts";
import { LeaseExpirer, quotaOn, QuotaUpdater, VersionUpgrader } from "./leader_tasks.ts";
import { type BackupSchedule, BackupScheduler, validateSchedule } from "./scheduled_backups.ts";

/** One server of a cluster; see `NodeOptions` and `MachineOptions` for each. */
export type KvServerOptions = ServiceOptions & {
  /** Saves backups again and again; none unless given. */
  readonly backups?: BackupSchedule | undefined;
  /**
   * After an upgrade from a release in which a key could have the same version twice: how long all members must have run
   * this one before that ends, in milliseconds; 10 minutes by default. Until then they can go back.
   */
  readonly upgradeAfterMs?: number | undefined;
};

/** The replicated service of the store. */
export type KvService = Service<Operation, Outcome, KvQuery, KvAnswer>;

/** Runs until it is closed, before the service stops. */
export interface BackgroundTask {
  close(): void | Promise<void>;
}

/** What a background task uses to write while this node leads. */
export interface LeaderContext {
  readonly isLeader: () => boolean;
  readonly propose: (operation: Operation, onEnded: () => void) => void;
  readonly clock: Clock;
}

/** The parts of a server that a {@link ServerRole} reads. */
export interface RoleContext {
  /** A function, because restoring a snapshot replaces the store. */
  readonly store: () => Store;
  /** Null until the service has started; the first request can arrive before that. */
  readonly service: () => KvService | null;
}

/** Specializes a server for one use of the store. */
export interface ServerRole {
  /** Replace the store's rules for which requests are accepted. */
  readonly rules: ServiceRules<Operation, KvQuery>;
  /** Starts the role's own background tasks. */
  startTasks(leader: LeaderContext): BackgroundTask[];
}

/** A started service and its background tasks. */
export interface RunningKvService {
  readonly service: KvService;
  readonly tasks: readonly BackgroundTask[];
}

/** Starts a server of the store, in the role that `createRole` returns, if given. */
export async function startKvService(
  options: KvServerOptions,
  createRole?: (context: RoleContext) => ServerRole,
): Promise<RunningKvService> {
  const { backups, upgradeAfterMs } = options;
  if (backups !== undefined) validateSchedule(backups);
  const fitBytes = quotaOn(options.platform);
  const machine = new KvMachine({ clock: (options.platform ?? realPlatform).clock, fitBytes });
  let onLeader = (): void => {};
  let running: KvService | null = null;
  const role = createRole?.({ store: () => machine.state.store, service: () => running });
  const service = running = await Service.start(machine, {
    ...options,
    onStatus: (status) => {
      onLeader();
      options.onStatus?.(status);
    },
  }, role?.rules ?? { objection: rejectInternalOperation });
  const { clock } = service;
  machine.clock = clock;
  const isLeader = (): boolean => service.node.leader === service.node.id;
  const propose = (operation: Operation, onEnded: () => void): void => service.propose(operation, onEnded);
  const versions = new VersionUpgrader({
    isLeader,
    clock,
    upgradeAfterMs,
    due: () => machine.state.store.versionToKeep,
    raiseVersion: (version, forMs) => service.raiseVersion(version, forMs),
    propose: (above, onEnded) => propose({ kind: "keepVersions", above }, onEnded),
  });
  const current = (): number => machine.state.store.quotaBytes;
  const quota = new QuotaUpdater({ isLeader, propose, clock, quotaBytes: fitBytes, current });
  onLeader = () => {
    versions.check();
    quota.check();
  };
  onLeader();
  const tasks: BackgroundTask[] = [versions, quota, new LeaseExpirer({ machine, service, clock })];
  if (backups !== undefined) tasks.push(new BackupScheduler(backups, options, service));
  tasks.push(...role?.startTasks({ isLeader, propose, clock }) ?? []);
  return { service, tasks };
}
