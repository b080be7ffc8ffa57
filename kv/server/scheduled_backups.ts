/**
 * Scheduled backups. A backup is named after the cluster and the time when it was due, which is a multiple of the interval: the
 * same on all servers. So servers that share a directory save each of them once, and one that starts again saves none that there is.
 *
 * Several clusters may share a directory, too. The cluster id in a file's head decides whose it is, never its name alone: no file
 * gets the name of one cluster with the state of another, and no file of another cluster is deleted.
 *
 * @module
 */
import { mkdir, readdir, rename, rm, stat } from "node:fs/promises";
import { BackupError, clusterIdOfBackup, openBackup, saveBackup } from "../../raft/admin/backup.ts";
import { NodeOptionsError, realPlatform } from "../../raft/embed/open.ts";
import type { Clock, Random, Timer } from "../../raft/ports/clock.ts";
import type { Service, ServiceOptions } from "../../raft/service/server/server.ts";

/** When and where a server saves backups. */
export interface BackupSchedule {
  /** Where they are saved; created if it is missing. Servers may share it. */
  readonly directory: string;
  /** Time between two of them, in milliseconds; six hours unless given. */
  readonly everyMs?: number | undefined;
  /** How many are kept; 14 unless given. */
  readonly keep?: number | undefined;
}

/** What the keeper needs to know of its server. */
type SavingService = Pick<Service<unknown, unknown, unknown, unknown>, "address" | "status" | "tell" | "metrics">;

/** Time after which a server that is in no cluster looks again, and most time to a new attempt, in milliseconds. */
const [joiningMs, longestRetryMs] = [1_000, 60_000];
/** Longest time by which a backup is late on purpose, in milliseconds. */
const longestSpreadMs = 600_000;
/** Longest time between two looks at the directory, whose files others may delete, in milliseconds. */
const longestPauseMs = 3_600_000;

/** Saves backups as long as a server runs. A failure is told, and the backup tried again. */
export class BackupScheduler {
  readonly #schedule: BackupSchedule;
  readonly #options: ServiceOptions;
  readonly #service: SavingService;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #everyMs: number;
  readonly #closing = new AbortController();
  #timer: Timer | null = null;
  #looking: Promise<void>;
  /** The newest backup that is whole. */
  #newest: { readonly name: string; readonly savedMs: number } | null = null;

  /** Saves one at once if it is due. */
  constructor(schedule: BackupSchedule, options: ServiceOptions, service: SavingService) {
    this.#schedule = schedule;
    this.#options = options;
    this.#service = service;
    ({ clock: this.#clock, random: this.#random } = options.platform ?? realPlatform);
    this.#everyMs = schedule.everyMs ?? 6 * 3_600_000;
    service.metrics?.onRead(({ backupTime, backupInterval }) => {
      backupTime.set((this.#newest?.savedMs ?? 0) / 1000);
      backupInterval.set(this.#everyMs / 1000);
    });
    this.#looking = this.#look();
  }

  /** Stops, and gives up what is being saved. Resolves when nothing is written any more. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#timer?.cancel();
    await this.#looking;
  }

  async #look(): Promise<void> {
    let pauseMs = Math.min(longestRetryMs, this.#everyMs / 4);
    try {
      pauseMs = await this.#saveIfDue();
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const reason = error instanceof Error ? error.message : String(error);
      this.#service.tell?.("backupFailed", `${reason}. The next attempt is in ${Math.ceil(pauseMs / 1000)} s`);
    }
    if (!this.#closing.signal.aborted) this.#timer = this.#clock.after(pauseMs, () => this.#looking = this.#look());
  }

  /** Returns the milliseconds until the next look. */
  async #saveIfDue(): Promise<number> {
    const { directory } = this.#schedule;
    const cluster = this.#service.status().clusterId;
    if (cluster === "") return joiningMs;
    const clock = this.#clock;
    const dueMs = Math.floor(clock.wallMs() / this.#everyMs) * this.#everyMs;
    const due = backupName(cluster, dueMs);
    // Backups from the future are of a clock that was wrong, and count as the oldest. One of the next may be another server's.
    const next = backupName(cluster, dueMs + this.#everyMs);
    const rank = (name: string): string => name > next ? "" : name;
    const newestFirst = (a: string, b: string): number => rank(a) < rank(b) ? 1 : rank(a) > rank(b) ? -1 : 0;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const node = encodeURIComponent(this.#options.id);
    const partial = `${directory}/saving-${cluster}-${node}`;
    // Earlier releases left the cluster id out of the name.
    for (const path of [partial, `${directory}/saving-${node}`]) await deletePartial(path, cluster);
    const found = await this.#ownBackups(cluster);
    await this.#findNewest(found.sort(newestFirst));
    if (rank(this.#newest?.name ?? "") < due) {
      await this.#save(partial, cluster);
      await rename(partial, `${directory}/${due}`);
      this.#newest = { name: due, savedMs: clock.wallMs() };
      this.#service.tell?.("backupSaved", `saved ${directory}/${due}`);
      await this.#deleteOld([...new Set([due, ...found])].sort(newestFirst));
    }
    // Of servers that share the directory, the first one saves the next backup, and mostly the others find it there.
    const spreadMs = this.#random.next() * Math.min(longestSpreadMs, this.#everyMs / 10);
    return Math.min(longestPauseMs, dueMs + this.#everyMs - clock.wallMs() + spreadMs);
  }

  /** Saves a backup. The state comes from this server, or from another one while it leads. */
  async #save(path: string, cluster: string): Promise<void> {
    const { id, peers, clusterName = "balsa", tls, token } = this.#options;
    const { signal } = this.#closing;
    const settings = { clusterName, tls, token, signal };
    const own = peers?.[id] ?? "";
    const address = /:0*$/.test(own) || own === "" ? this.#service.address : own;
    const saveFrom = async (addresses: readonly string[]): Promise<void> => {
      const { clusterId, node } = await saveBackup(path, addresses, settings);
      if (clusterId === cluster) return;
      await rm(path, { force: true });
      throw new BackupError(
        `Cannot save a backup of cluster ${cluster}: it came from ${node} of cluster ${clusterId}; check the members' addresses`,
      );
    };
    await saveFrom([address]).catch(async (error) => {
      // Its address may be one that only others can use.
      const others = this.#service.status().peers.map(({ address }) => address);
      if (signal.aborted || others.length === 0) throw error;
      await saveFrom(others);
    });
  }

  /**
   * Returns the names of this cluster's backups. Earlier releases could save another cluster's state under such a name; that file
   * is renamed, so that it neither counts nor is deleted or restored by mistake.
   */
  async #ownBackups(cluster: string): Promise<string[]> {
    const { directory } = this.#schedule;
    const own: string[] = [];
    for (const name of (await readdir(directory)).filter((name) => isBackupOf(cluster, name))) {
      const path = `${directory}/${name}`;
      // A file that cannot be read is reported when it is opened.
      const holder = await clusterIdOfBackup(path).catch(() => null) ?? cluster;
      if (holder === cluster) {
        own.push(name);
        continue;
      }
      const renamed = `${path}.holds-${encodeURIComponent(holder)}`;
      await rename(path, renamed);
      this.#service.tell?.("backupFailed", `${path} holds the state of cluster ${holder}; renamed it to ${renamed}`);
    }
    return own;
  }

  /** Finds the newest backup that is whole. It may be another server's. */
  async #findNewest(names: readonly string[]): Promise<void> {
    const { directory } = this.#schedule;
    for (const name of names) {
      if (name === this.#newest?.name) return;
      try {
        await openBackup(`${directory}/${name}`);
        this.#newest = { name, savedMs: (await stat(`${directory}/${name}`)).mtimeMs };
        return;
      } catch (error) {
        this.#service.tell?.("backupFailed", error instanceof Error ? error.message : String(error));
      }
    }
    this.#newest = null;
  }

  /** Deletes all but the newest. Only called when one was saved, and so is whole. */
  async #deleteOld(names: readonly string[]): Promise<void> {
    const { directory, keep = 14 } = this.#schedule;
    for (const name of names.slice(keep)) await rm(`${directory}/${name}`, { force: true });
  }
}

/** Throws a `NodeOptionsError` unless backups can be saved like that. */
export function validateSchedule({ directory, everyMs = 1_000, keep = 1 }: BackupSchedule): void {
  const fail = (text: string): never => {
    throw new NodeOptionsError(`Cannot save backups: ${text}`);
  };
  if (directory === "") fail("`backups.directory` is empty; give one");
  if (!(everyMs >= 1_000 && everyMs < Infinity)) fail(`\`backups.everyMs\` is ${everyMs}; it must be 1000 or more`);
  if (!(Number.isInteger(keep) && keep >= 1)) fail(`\`backups.keep\` is ${keep}; it must be a whole number from 1 on`);
}

/** Deletes what an interrupted save to `path` has left of this cluster's state. */
async function deletePartial(path: string, cluster: string): Promise<void> {
  for (const file of [path, `${path}.tmp`]) {
    if (await clusterIdOfBackup(file).catch(() => null) === cluster) await rm(file, { force: true });
  }
}

function isBackupOf(clusterId: string, name: string): boolean {
  const start = `balsa-${clusterId}-`;
  return name.startsWith(start) && /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ$/.test(name.slice(start.length));
}

function backupName(clusterId: string, dueMs: number): string {
  return `balsa-${clusterId}-${new Date(dueMs).toISOString().replace(/\.\d+/, "").replaceAll(":", "-")}`;
}
