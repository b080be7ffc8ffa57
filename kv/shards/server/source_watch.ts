/**
 * Notices that the group waits for shards of a group that is down. It runs on every server, not only on the leader,
 * because each server answers its own readiness probe.
 *
 * @module
 */
import { type GroupId, isGivenUp } from "../config.ts";
import { reportOf, waitFor, waitText } from "../machine/status.ts";
import type { WatchOptions } from "./configuration_watch.ts";
import { sleep } from "../../../raft/ports/clock.ts";

/** Interval between two checks, in milliseconds. */
const checkMs = 1_000;

/** Number of checks in a row that a group must fail. They outlast an election. */
const maxFailures = 3;

type SourceWatchOptions = Pick<WatchOptions, "machine" | "leader" | "connections" | "clock" | "askTimeoutMs">;

/** Asks a former owner for its status only while nothing arrives from it, and at most once a second. */
export class SourceWatch {
  readonly #options: SourceWatchOptions;
  /** For each former owner: what had arrived from it at the last check, and how many checks it has failed since. */
  #sources = new Map<GroupId, { readonly progress: string; readonly failures: number }>();

  /** Creates the task. Call {@link run} to start it. */
  constructor(options: SourceWatchOptions) {
    this.#options = options;
  }

  /** Describes the wait for a group that is down; null if there is none. */
  get problem(): string | null {
    for (const [source, shards] of this.#awaited()) {
      if ((this.#sources.get(source)?.failures ?? 0) < maxFailures) continue;
      const reason = "it has no leader that answers; start its servers, or see: balsa shards status";
      return waitText({ ...waitFor(this.#options.machine.group, reason), for: source, shards });
    }
    return null;
  }

  /** Runs until the server stops. */
  async run(): Promise<void> {
    const { leader: { stopped }, clock } = this.#options;
    while (!stopped.aborted) {
      const checks = [...this.#awaited()].map(async ([source, shards]) =>
        [source, await this.#check(source, shards)] as const
      );
      this.#sources = new Map(await Promise.all(checks));
      await sleep(clock, checkMs, stopped).catch(() => {});
    }
  }

  async #check(source: GroupId, shards: readonly number[]): Promise<{ progress: string; failures: number }> {
    const { machine: { state: { gaining, configuration } }, connections, askTimeoutMs } = this.#options;
    const progress = `${shards.length} ${shards.reduce((sum, shard) => sum + (gaining.get(shard)?.bytes ?? 0), 0)}`;
    const before = this.#sources.get(source);
    if (configuration === null || before?.progress !== progress) return { progress, failures: 0 };
    const { servers, latest } = await reportOf(configuration, source, connections, askTimeoutMs);
    const isAlive = latest !== null && servers.some((status) => status?.role === "leader");
    return { progress, failures: isAlive ? 0 : before.failures + 1 };
  }

  /** Returns the shards that have yet to arrive, by their former owner. */
  #awaited(): Map<GroupId, number[]> {
    const { gaining, configuration } = this.#options.machine.state;
    const sourceOf = (shard: number): GroupId => gaining.get(shard)?.source.group ?? 0;
    const shards = [...gaining.keys()].filter((shard) => configuration && !isGivenUp(configuration, sourceOf(shard)));
    return Map.groupBy(shards.sort((left, right) => left - right), sourceOf);
  }
}
