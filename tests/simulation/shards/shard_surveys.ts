/**
 * Reads that cover all shards in the sharded swarm: `scan` (which `shards export` calls), `count`, `sizes`, `getMany`,
 * `list` and backups. Each result must contain every write that was acknowledged before the read began.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { Listing } from "../../../kv/client/options.ts";
import { maxManyKeys } from "../../../kv/limits.ts";
import type { RangeEntry } from "../../../kv/operations/answers.ts";
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { shardOf } from "../../../kv/shards/config.ts";
import { contentsOfShards, entriesOfShards } from "../../../kv/shards/backup/file.ts";
import { BackupError } from "../../../raft/rsm/admin/backup.ts";
import { FetchError } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { ShardClients } from "./shard_clients.ts";
import { inOneStep, maxStepMs } from "./shard_healing.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { Violation } from "../checks/violation.ts";

/**
 * A missing write. It is a violation unless the write was stored in a group that an operator gave up, that is, declared
 * permanently failed.
 */
interface Finding {
  /** The key; null if it is not known. */
  readonly key: string | null;
  readonly problem: string;
}

export class ShardSurveys {
  /** The number of reads of each kind that were answered and checked. */
  readonly counts = { exports: 0, sizes: 0, backups: 0, "reads of many keys": 0, listings: 0 };
  readonly #simulation: Simulation;
  readonly #world: ShardedWorld;
  readonly #clients: ShardClients;
  readonly #random: SeededRandom;
  readonly #findings: Finding[] = [];
  /** The largest number of keys that a finished read has seen. Clients never delete keys. */
  #seenKeys = 0;

  constructor(simulation: Simulation, world: ShardedWorld, clients: ShardClients) {
    this.#simulation = simulation;
    this.#world = world;
    this.#clients = clients;
    this.#random = simulation.random.stream("surveys");
  }

  /** Reads at random intervals until `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const random = this.#random;
    await using clerk = this.#world.clerk(4_000);
    const surveys = [
      () => this.#export(clerk, signal),
      () => this.#sizes(clerk, signal),
      () => this.#backup(signal),
      () => this.#getMany(clerk, signal),
      () => this.#list(clerk, signal),
    ];
    while (!signal.aborted) {
      await this.#simulation.sleep(random.between(0, 2_000));
      try {
        await random.pick(surveys)();
      } catch (error) {
        // A survey that is always invalid would check nothing.
        const isExpected = error instanceof ClerkError
          ? error.code !== "invalid"
          : error instanceof BackupError || error instanceof FetchError;
        if (!isExpected && !signal.aborted) throw error;
      }
    }
  }

  /**
   * For each follower in turn, takes a backup while that follower has missed a write. This matters because a backup is
   * read from a follower if possible, and must still contain that write. Call this method after healing.
   */
  async backUpLaggingFollowers(owners: readonly number[]): Promise<void> {
    const [simulation, world] = [this.#simulation, this.#world];
    const key = this.#clients.appendedKey;
    const group = owners[shardOf(key, owners.length)] ?? 0;
    const names = world.namesOf(group);
    // A server that has lost its disk has no vote until it is promoted, and until then the group can spare no other.
    const isJoining = (name: string): boolean => Boolean(world.server(name)?.status().notReady);
    const untilReady = async (): Promise<void> => {
      while (names.some(isJoining)) await simulation.sleep(25);
    };
    // The leader may first wait this long for the answer to a question that a fault has dropped.
    const searchMs = 10_000;
    if (names.some(isJoining)) await inOneStep(simulation, "an emptied server's promotion", untilReady(), searchMs);
    await using clerk = world.clerk();
    for (const follower of names.filter((name) => name !== world.leaderOf(group))) {
      const reconnect = world.cutOff([follower], names.filter((name) => name !== follower));
      await inOneStep(simulation, "a write without one follower", this.#clients.write(clerk, "append", key));
      await inOneStep(simulation, "a backup without one follower", this.#backup(), 3 * maxStepMs);
      reconnect();
      await simulation.sleep(1_000);
    }
  }

  /** Throws a {@link Violation} if a read missed a write, unless that write was lost with a group that was given up. */
  check(): void {
    const found = this.#findings.find(({ key }) => !this.#clients.isForfeited(key));
    if (found !== undefined) throw new Violation("acknowledged-writes", found.problem);
  }

  async #export(clerk: ShardClerk, signal: AbortSignal): Promise<void> {
    const { ended } = this.#clients.ledger;
    const options = { pageSize: this.#random.pick([1, 3, 1_000]), reverse: this.#random.chance(0.3), signal };
    const entries = await Array.fromAsync(clerk.scan(options));
    const keys = entries.map(({ key }) => key);
    const sorted = [...new Set(keys)].sort();
    if (keys.join() !== (options.reverse ? sorted.reverse() : sorted).join()) {
      throw new Violation("acknowledged-writes", `an export has its keys out of order: ${keys.join()}`);
    }
    this.#compare("an export", entries, ended);
    this.counts.exports++;
  }

  async #getMany(clerk: ShardClerk, signal: AbortSignal): Promise<void> {
    const { ended, keys } = this.#clients.ledger;
    const asked = keys.slice(-maxManyKeys);
    const values = await clerk.getMany(asked, { signal });
    const entries = values.map((found, at) => ({ ...found, key: asked[at] ?? "" }));
    this.#compare("getMany", entries.filter(({ version }) => version > 0), ended, asked);
    this.counts["reads of many keys"]++;
  }

  /** The separator occurs in only some keys, so that a listing has both keys and folders. */
  async #list(clerk: ShardClerk, signal: AbortSignal): Promise<void> {
    const { ledger } = this.#clients;
    const { ended } = ledger;
    const [separator, limit] = [this.#random.pick(["1", "2"]), this.#random.pick([2, 1_000])];
    const pages: Listing[] = [];
    do {
      pages.push(await clerk.list({ prefix: "", separator, limit, cursor: pages.at(-1)?.cursor ?? null, signal }));
    } while (pages.at(-1)?.cursor !== null);
    const entries = pages.flatMap((page) => page.entries);
    const folders = pages.flatMap((page) => page.folders);
    const names = [...entries.map(({ key }) => key), ...folders];
    if (new Set(names).size < names.length) throw new Violation("acknowledged-writes", `a listing repeats: ${names}`);
    this.#compare("a listing", entries, ended, ledger.keys.filter((key) => !folders.some((it) => key.startsWith(it))));
    this.counts.listings++;
  }

  async #sizes(clerk: ShardClerk, signal: AbortSignal): Promise<void> {
    const minimum = this.#seenKeys;
    const sizes = await clerk.sizes({ separators: this.#random.pick(["-", "e", "📁"]), signal });
    for (const count of [sizes.reduce((sum, { keys }) => sum + keys, 0), await clerk.count({ signal })]) {
      const problem =
        `${count} keys were counted; expected between ${minimum} (seen earlier) and ${this.#clients.ledger.keys.length} (written)`;
      if (count > this.#clients.ledger.keys.length) throw new Violation("acknowledged-writes", problem);
      if (count < minimum) this.#findings.push({ key: null, problem });
    }
    this.counts.sizes++;
  }

  async #backup(signal?: AbortSignal): Promise<void> {
    const { ended } = this.#clients.ledger;
    const backup = await this.#world.saveShards(signal);
    const entries = await Array.fromAsync(entriesOfShards(backup));
    const { keys } = await contentsOfShards(backup);
    if (keys !== entries.length) {
      throw new Violation("acknowledged-writes", `a backup of ${keys} keys yields ${entries.length} entries`);
    }
    this.#compare("a backup", entries, ended);
    this.counts.backups++;
  }

  #compare(what: string, entries: readonly RangeEntry[], ended: number, keys = this.#clients.ledger.keys): void {
    const { ledger } = this.#clients;
    const values = new Map(entries.map(({ key, value }) => [key, String(value)]));
    for (const key of keys) {
      const problem = ledger.problemOf(key, values.get(key) ?? "", ended);
      if (problem !== null) this.#findings.push({ key, problem: `in ${what}, ${problem}` });
    }
    this.#seenKeys = Math.max(this.#seenKeys, entries.length);
  }
}
