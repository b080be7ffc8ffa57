/**
 * Clients of the sharded swarm. What they see is recorded for the linearizability checker, what they write for the ledger.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { shardOf } from "../../../kv/shards/config.ts";
import {
  type History,
  historyOf,
  HistoryRecorder,
  type SeededRandom,
  type Simulation,
} from "../../../raft/testing/mod.ts";
import { Ledger } from "../ledger.ts";
import type { ShardPlan } from "./shard_plan.ts";
import type { ShardedWorld } from "./sharded_world.ts";
import { Violation } from "../violation.ts";
import { discardedResultError } from "../workload.ts";

/** Keys are others after so many bytes were written, so that no value, no history and no list of what was read becomes too long. */
const epochBytes = 24_000;

/** Every other key is only appended to, so that the ledger can account for every write to it. */
function isPutTo(key: string): boolean {
  return Number(key.at(-1)) % 2 === 1;
}

export class ShardClients {
  /** What they saw. */
  readonly recorder: HistoryRecorder;
  /** What they wrote. */
  readonly ledger = new Ledger();
  /** Calls that were answered. */
  answered = 0;
  #writtenBytes = 0;
  /** Counts what was given up: keys are others after each time. */
  #losses = 0;
  /** The latest loss that concerned a shard. */
  readonly #lostShards = new Map<number, number>();
  /** Shards of a group that is being given up: groups may know that it is done before the operator does. */
  readonly #endangered = new Set<number>();
  readonly #simulation: Simulation;
  readonly #world: ShardedWorld;
  readonly #plan: ShardPlan;

  constructor(simulation: Simulation, world: ShardedWorld, plan: ShardPlan) {
    this.#simulation = simulation;
    this.#world = world;
    this.#plan = plan;
    this.recorder = new HistoryRecorder(() => simulation.nowMs * 1e6);
  }

  /**
   * Goes on until told to stop. Who only reads is never told by a group that a shard is elsewhere, as long as that group
   * answers.
   */
  async run(name: string, onlyReads: boolean, isOver: () => boolean): Promise<void> {
    const random = this.#simulation.random.stream(name);
    const clerk = this.#world.clerk(this.#plan.timeoutMs);
    const call = (): Promise<unknown> =>
      onlyReads ? this.#get(clerk, this.#key(random)) : this.#readOrWrite(clerk, random);
    while (!isOver()) {
      await this.#simulation.sleep(random.between(0, 2 * this.#plan.thinkMs));
      try {
        // Several at a time, so that some are under way when their shard moves.
        await Promise.all(Array.from({ length: 1 + random.integer(3) }, call));
      } catch (error) {
        if (!(error instanceof ClerkError)) throw error;
      }
    }
  }

  /** Has one that may know only what was make calls for some time. What is answered must be right. */
  async ask(clerk: ShardClerk, durationMs: number): Promise<void> {
    const random = this.#simulation.random.stream(`one that was told nothing ${this.#losses}`);
    const endMs = this.#simulation.nowMs + durationMs;
    while (this.#simulation.nowMs < endMs) {
      await this.#simulation.sleep(random.between(0, 100));
      const calls = Array.from({ length: 4 }, () => this.#readOrWrite(clerk, random));
      for (const outcome of await Promise.allSettled(calls)) {
        if (outcome.status === "rejected" && !(outcome.reason instanceof ClerkError)) throw outcome.reason;
      }
    }
    await clerk.close();
  }

  /** A group is about to be given up, and what it has of these shards with it. */
  endanger(shards: Iterable<number>): void {
    for (const shard of shards) this.#endangered.add(shard);
  }

  /**
   * A group was given up, with the loss of what was written to these shards so far. Later writes use other keys,
   * of which nothing may be missing.
   */
  forfeit(shards: Iterable<number>): void {
    this.#losses++;
    for (const shard of shards) this.#lostShards.set(shard, this.#losses);
  }

  /** What clients saw of keys of which nothing was given up. */
  history(): History {
    return historyOf(this.recorder.events().filter(({ key }) => !this.isForfeited(String(key))));
  }

  /** Reads every key that was written, each within so much time, and says what is wrong with one; null when nothing is. */
  async findProblem(timeoutMs: number): Promise<string | null> {
    const clerk = this.#world.clerk(timeoutMs);
    for (const key of this.ledger.keys) {
      if (this.isForfeited(key)) continue;
      const { ended } = this.ledger;
      const problem = this.ledger.problemOf(key, await this.#get(clerk, key), ended);
      if (problem !== null) return problem;
    }
    return null;
  }

  async #readOrWrite(clerk: ShardClerk, random: SeededRandom): Promise<void> {
    const key = this.#key(random);
    if (random.chance(0.4)) await this.#get(clerk, key);
    else await this.write(clerk, isPutTo(key) && random.chance(0.4) ? "put" : "append", key);
  }

  #key(random: SeededRandom): string {
    return `${this.#losses}e${Math.floor(this.#writtenBytes / epochBytes)}-${random.integer(this.#plan.keys)}`;
  }

  /** A key that is only appended to, and of which nothing was given up. */
  get appendedKey(): string {
    return `${this.#losses}e${Math.floor(this.#writtenBytes / epochBytes)}-0`;
  }

  /** Whether writes to a key may have been lost with a group; for null, writes to any key. */
  isForfeited(key: string | null): boolean {
    if (key === null) return this.#lostShards.size > 0;
    return Number.parseInt(key) < (this.#lostShards.get(shardOf(key, this.#plan.shardCount)) ?? 0);
  }

  async #get(clerk: ShardClerk, key: string): Promise<string> {
    const call = this.recorder.begin({ f: "get", key });
    try {
      const value = await clerk.get(key);
      call.ok(value);
      this.#note(`got ${key} = ${value.slice(-40)}`);
      return value;
    } catch (error) {
      call.fail();
      throw error;
    }
  }

  /** Writes to a key, and records it. */
  async write(clerk: ShardClerk, kind: "put" | "append", key: string): Promise<void> {
    const token = this.ledger.begin(key, kind);
    const value = this.ledger.value(token, this.#plan.paddingBytes);
    this.#writtenBytes += value.length;
    const call = this.recorder.begin({ f: kind, key, value });
    try {
      await (kind === "put" ? clerk.put(key, value) : clerk.append(key, value));
      call.ok();
      this.ledger.end(token, "done");
      this.#note(`${kind} ${key} ${token}: done`);
    } catch (error) {
      const isUnknown = error instanceof ClerkError && error.code === "unknown";
      // No client here is idle for an hour: an unknown session has not moved with its shard.
      const shard = shardOf(key, this.#plan.shardCount);
      const isKept = !this.#lostShards.has(shard) && !this.#endangered.has(shard);
      const isForgotten = isKept && /its session has expired/.test(String(error));
      if (isUnknown && (isForgotten || discardedResultError.test(error.message))) {
        throw new Violation("exactly-once", `${kind} ${key} ${token}: ${error.message}`);
      }
      this.ledger.end(token, isUnknown ? "unknown" : "notDone");
      if (isUnknown) call.info();
      else call.fail();
      this.#note(`${kind} ${key} ${token}: ${error}`);
      throw error;
    }
  }

  #note(text: string): void {
    this.answered++;
    const { trace, nowMs } = this.#simulation;
    trace.mixTime(nowMs);
    if (trace.recording) trace.line(nowMs, text);
  }
}
