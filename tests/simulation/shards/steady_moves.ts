/**
 * Shards move over slow links while the load goes on (`deno task sim --shards --focus transfers`). Work takes time, as
 * in `steady/steady.ts`. Every shard holds a lock, a TTL and a counter, and whatever the groups' clocks:
 *
 * - "backlog": the moves end, in about the time that the links need for the data.
 * - "cost": little more than the data is sent; a key is unavailable for about as long as its own shard's transfer takes,
 *   also for a client that connects during the move; no lock is lost; no TTL changes;
 *   a page of a range is full; an idle prefix watch polls each group once.
 * - "exactly-once": each counter has counted every increment once, and a prefix watch has seen each of them.
 *
 * @module
 */
import type { Watch } from "../../../kv/client/watches/watch.ts";
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { type GroupId, shardOf } from "../../../kv/shards/config.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import type { Scenario } from "../scenario.ts";
import type { RunOptions } from "../reports/seed_report.ts";
import { drains } from "../steady/backlog.ts";
import { Load } from "../steady/load.ts";
import { steadyCost } from "../steady/world.ts";
import { Violation } from "../checks/violation.ts";
import { skewGroups } from "./shard_time.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";

const [shardCount, keysPerShard, valueBytes] = [24, 30, 2_000];
const shardBytes = keysPerShard * valueBytes;
const groups = [1, 2];
const ttlMs = 600_000;
/** What an election in a group, and the timeouts that it causes, may add to any wait. */
const electionMs = 5_000;
/** How much later than a client the new owner may learn of a configuration. */
const pollMs = 100;

/** A hash tag for each shard. */
const tags = Array.from({ length: shardCount }, (_, shard) => {
  let tag = 0;
  while (shardOf(`${tag}`, shardCount) !== shard) tag++;
  return `{${tag}}`;
});

export class SteadyMoves implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  answered = 0;
  readonly #world: ShardedWorld;
  readonly #random: SeededRandom;
  /** How long one shard takes on a link. A single chunk often takes longer than `askTimeoutMs`. */
  readonly #transferMs: number;
  /** The number of acknowledged increments in each shard, and the longest time that one of them took. */
  readonly #counts = tags.map(() => 0);
  #longestMs = 0;
  /** The last value of each counter that the watch has yielded. */
  readonly #seen = new Map<string, number>();

  constructor(seed: number, { record = false }: RunOptions) {
    // Without framing, a chunk arrives bit by bit, as on a real link.
    this.simulation = new Simulation({
      seed: `transfers ${seed}`,
      record,
      cost: steadyCost,
      network: { framing: false },
    });
    const random = this.#random = this.simulation.random.stream("plan");
    this.#transferMs = random.chance(0.5) ? random.between(120, 300) : random.between(550, 900);
    const sizes = { shardCount, maxRaftState: 1_000_000, chunkBytes: random.pick([20_000, 100_000, 100_000]) };
    this.#world = new ShardedWorld(this.simulation, { groups, hashTags: true, servers: random.pick([1, 3]), ...sizes });
    for (const [from, to] of this.#links) {
      this.simulation.network.setLinkBandwidth(from, to, 1_000 * shardBytes / this.#transferMs);
    }
  }

  get names(): readonly string[] {
    return [...this.#world.controllerNames, ...this.#world.groupNames];
  }

  async live(): Promise<void> {
    const [{ simulation }, world, random] = [this, this.#world, this.#random];
    skewGroups(simulation, world);
    world.startAll();
    const controller = world.controller();
    const isJoin = random.chance(0.5);
    await controller.join(isJoin ? world.groups(1) : world.groups(1, 2));
    const clerk = world.clerk();
    await this.#fill(clerk);
    await Promise.all(tags.map((tag) => clerk.put(`ttl/${tag}`, "", { ttlMs })));
    const locks = await Promise.all(tags.map((tag) => clerk.lock(tag)));

    const watch = world.clerk().watch({ prefix: "count/" });
    await watch.started;
    this.#follow(watch).catch((error) => simulation.scheduler.fail(error));

    const loads = [this.#startLoad("before", clerk)];
    const sentBefore = this.#sentBytes;
    await (isJoin ? controller.join(world.groups(2)) : controller.leave([2]));
    await simulation.sleep(random.between(200, 2_000));
    loads.push(this.#startLoad("during", world.clerk()));
    const hasElection = world.namesOf(1).length > 1 && random.chance(0.5);
    if (hasElection) await this.#restartLeader(random.pick(groups));
    const [moving, extraMs] = [shardCount / 2, hasElection ? electionMs : 0];
    const withinMs = 1.5 * moving * this.#transferMs + extraMs;
    await drains(simulation, { name: "shards in transit", size: () => this.#inTransit, tolerated: 0, withinMs });
    for (const load of loads) load.stop();
    const inFlight = (): number => loads.reduce((sum, { inFlight }) => sum + inFlight, 0);
    await drains(simulation, { name: "calls in flight", size: inFlight, tolerated: 0, withinMs: 1_000 });

    const sentBytes = this.#sentBytes - sentBefore;
    if (sentBytes > 1.5 * moving * shardBytes) {
      throw new Violation("cost", `${sentBytes} bytes were sent to move ${moving * shardBytes}`);
    }
    if (this.#longestMs > 3 * this.#transferMs + pollMs + extraMs) {
      const [longest, transfer] = [this.#longestMs, this.#transferMs].map(Math.round);
      throw new Violation("cost", `a key was unavailable for ${longest} ms, and its shard moves in ${transfer} ms`);
    }
    const lost = locks.find(({ isHeld }) => !isHeld);
    if (lost !== undefined) throw new Violation("cost", `the lock ${lost.name} was lost`);
    for (const [shard, count] of this.#counts.entries()) {
      const remainingMs = await clerk.ttl(`ttl/${tags[shard]}`) ?? 0;
      if (remainingMs > ttlMs || remainingMs < ttlMs - simulation.nowMs) {
        throw new Violation("cost", `a TTL of ${ttlMs} ms in shard ${shard} has ${remainingMs} ms left`);
      }
      const found = Number(await clerk.get(`count/${tags[shard]}`));
      if (found !== count) {
        throw new Violation("exactly-once", `shard ${shard} counted ${found} of ${count} increments`);
      }
      const seen = this.#seen.get(`count/${tags[shard]}`) ?? 0;
      if (seen !== count) throw new Violation("exactly-once", `a watch saw ${seen} of ${count} increments`);
    }
    await this.#checkIdleWatch();
  }

  async #follow(watch: Watch): Promise<void> {
    for await (const event of watch) {
      const next = event.kind === "put" ? (this.#seen.get(event.key) ?? 0) + 1 : 0;
      if (event.kind !== "put" || event.value !== `${next}`) {
        throw new Violation("exactly-once", `a watch yielded ${JSON.stringify(event)} instead of ${next}`);
      }
      this.#seen.set(event.key, next);
    }
  }

  /** Each poll carries the long prefix, so the bytes that the client sends show how many polls there are. */
  async #checkIdleWatch(): Promise<void> {
    const [{ simulation }, world] = [this, this.#world];
    const prefix = "x".repeat(4_000);
    await using watch = world.clerk().watch({ prefix });
    const client = world.clientNames.at(-1) ?? "";
    const sent = (): number => world.groupNames.reduce((sum, to) => sum + simulation.network.bytesSent(client, to), 0);
    await watch.started;
    const before = sent();
    watch.next().catch((error) => simulation.scheduler.fail(error));
    await simulation.sleep(1_000);
    const polls = Math.floor((sent() - before) / prefix.length);
    // A snapshot ends a poll early.
    if (polls > 2 * groups.length) throw new Violation("cost", `an idle watch has sent ${polls} polls`);
  }

  async #fill(clerk: ShardClerk): Promise<void> {
    const value = "x".repeat(valueBytes);
    for (const tag of tags) {
      await Promise.all(Array.from({ length: keysPerShard }, (_, at) => clerk.put(`data/${tag}/${at}`, value)));
    }
    const limit = 2 * keysPerShard;
    const { entries: { length } } = await clerk.keys({ prefix: "data/", limit });
    if (length < limit) throw new Violation("cost", `a page has ${length} of ${limit} keys`);
  }

  #startLoad(name: string, clerk: ShardClerk): Load {
    return new Load(this.simulation, name, 25, async (n) => {
      const [shard, startMs] = [n % shardCount, this.simulation.nowMs];
      await clerk.increment(`count/${tags[shard]}`);
      this.#counts[shard] = (this.#counts[shard] ?? 0) + 1;
      this.#longestMs = Math.max(this.#longestMs, this.simulation.nowMs - startMs);
      this.answered++;
    });
  }

  async #restartLeader(group: GroupId): Promise<void> {
    const leader = this.#world.leaderOf(group);
    if (leader === undefined) throw new Violation("liveness", `group ${group} has lost its leader without a fault`);
    this.#world.kill(leader);
    await this.simulation.sleep(this.#random.between(100, 1_000));
    this.#world.start(leader);
  }

  /** The links between the groups, in both directions. */
  get #links(): (readonly [from: string, to: string])[] {
    const [ones = [], twos = []] = groups.map((group) => this.#world.namesOf(group));
    return ones.flatMap((one) => twos.flatMap((two) => [[one, two], [two, one]] as const));
  }

  get #sentBytes(): number {
    return this.#links.reduce((sum, [from, to]) => sum + this.simulation.network.bytesSent(from, to), 0);
  }

  /** The number of shards that some server has yet to receive, or to drop. */
  get #inTransit(): number {
    const rows = this.#world.servers.flatMap((server) => server.groupStatus().shards);
    return new Set(rows.filter(({ state }) => state !== "serving").map(({ shard }) => shard)).size;
  }
}
