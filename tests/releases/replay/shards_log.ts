/**
 * The seeded logs of the groups of a sharded store. Configurations change, shards move in chunks, and groups are given
 * up or recovered, while clients write. Steps also come late, twice or with corrupt data.
 *
 * @module
 */
import type { CopyChunk, GroupCommand } from "../../../kv/shards/commands.ts";
import type { ShardChange, ShardConfiguration } from "../../../kv/shards/config.ts";
import type { GroupResult, ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import type { FrozenCopy } from "../../../kv/shards/machine/state.ts";
import { Replica, type Run } from "./replica.ts";
import { keyedDeletes, smallLimits, StoreCommands, tokenCommand } from "./store_commands.ts";

type Group = Replica<GroupCommand, GroupResult, ShardGroupMachine>;

const shardCount = 4;
const groupIds = [1, 2, 3, 4];

function groupMachine({ ShardGroupMachine }: Run["machines"], id: number, options = {}): ShardGroupMachine {
  // Up to 0.16.0, the constructor takes the listener before the options.
  const hasField = "onChanged" in new ShardGroupMachine(id);
  return Reflect.construct(ShardGroupMachine, hasField ? [id, options] : [id, () => {}, options]);
}

function install(chunk: CopyChunk): GroupCommand {
  // Release 0.1.0-late calls the chunk `piece`.
  return { kind: "install", chunk, ...{ piece: chunk } };
}

class ShardedStore {
  readonly #run: Run;
  readonly #configurations: ShardConfiguration[];
  readonly #groups: readonly Group[];
  readonly #clients: readonly StoreCommands[];

  constructor(run: Run, isBootstrapped: boolean) {
    const { machines, clusterVersion } = run;
    this.#run = run;
    this.#configurations = [machines.firstConfiguration(shardCount, "store", isBootstrapped && clusterVersion >= 7)];
    this.#groups = groupIds.map((id) => new Replica(run, () => groupMachine(machines, id, smallLimits)));
    this.#clients = Array.from({ length: shardCount }, () => new StoreCommands(run));
    if (isBootstrapped) this.#groups.forEach((group) => group.bootstrap());
  }

  async step(isLate: boolean): Promise<void> {
    const { random, clusterVersion } = this.#run;
    const group = random.pick(this.#groups);
    if (clusterVersion >= 9 && random.chance(0.08)) this.#recover(group);
    if (random.chance(0.15)) this.#reconfigure(isLate);
    if (!group.machine.isOpenIn(group.term) || random.chance(0.05)) await this.#administer(group, isLate);
    await this.#configure(group);
    await this.#fetch(group);
    await this.#drop(group);
    for (const [shard, client] of this.#clients.entries()) {
      if (!group.machine.state.serving.has(shard) && random.chance(0.95)) continue;
      const command = client.next(group.nowMs);
      const result = await group.apply({ kind: "shard", shard, command });
      if (result.kind === "opened" || result.kind === "results") client.observe(command, result);
    }
    group.advanceTime();
  }

  /** Switches one group to a higher cluster version. */
  switchGroup(id: number, clusterVersion: number): void {
    this.#groups[id - 1]?.switchTo(clusterVersion);
  }

  /** Changes the configuration, as the controller does. */
  #reconfigure(mayGiveUp: boolean): void {
    const { machines, random, transcript } = this.#run;
    const [latest, id] = [random.pick(this.#configurations.slice(-1)), random.pick(groupIds)];
    const clusterId = latest.known[id]?.clusterId ?? `c${id}`;
    const join = () => machines.join(latest, { [id]: random.chance(0.9) ? [`g${id}:1`] : [] }, { [id]: clusterId });
    const change: ShardChange = random.pick([
      join,
      join,
      () => machines.leave(latest, [id]),
      () => machines.move(latest, random.integer(shardCount + 1), id),
      () => machines.rebalance(latest),
      () => machines.changeTokens(latest, tokenCommand(random)),
      ...mayGiveUp && id > 2 ? [() => machines.giveUp(latest, id)] : [],
    ])();
    transcript.write("configuration", change.kind);
    if (change.kind === "changed") this.#configurations.push(change.configuration);
  }

  /** Recovers a group, and registers its new cluster in a configuration. */
  #recover({ machine, nowMs }: Group): void {
    const latest = this.#configurations.at(-1);
    const former = latest?.known[machine.group];
    if (latest === undefined || former?.givenUpAt !== 0 || Object.keys(latest.groups).length === 0) return;
    machine.recovered(nowMs);
    const known = { ...latest.known, [machine.group]: { ...former, clusterId: `recovered${latest.number}` } };
    this.#configurations.push({ ...latest, number: latest.number + 1, known });
  }

  async #administer(group: Group, mayUpgrade: boolean): Promise<void> {
    const { random, clusterVersion } = this.#run;
    if (random.chance(0.2)) return void await group.apply({ kind: "close" });
    if (mayUpgrade) await group.apply({ kind: "versions", above: random.integer(50) });
    if (mayUpgrade && clusterVersion >= 7) await group.apply({ kind: "countMemory" });
    const term = ++group.term - (random.chance(0.2) ? 1 : 0);
    await group.apply({ kind: "open", term, quotaBytes: random.pick([4_000, 2 ** 30]) });
  }

  async #configure(group: Group): Promise<void> {
    const { random, clusterVersion } = this.#run;
    const current = group.machine.state.configuration;
    const next = this.#configurations[current === null ? 0 : current.number + 1];
    if (next === undefined) return;
    const isGradual = clusterVersion >= 8 && random.chance(0.8);
    const configure = (configuration: ShardConfiguration) =>
      group.apply({ kind: "configure", configuration, isScoped: clusterVersion >= 7, isGradual });
    if (current !== null && random.chance(0.2)) await configure(random.pick([current, { ...next, store: "other" }]));
    await configure(next);
  }

  /** Installs a chunk of each shard that the group waits for, freezes it at the source, or replaces the source. */
  async #fetch(group: Group): Promise<void> {
    const { random } = this.#run;
    for (const [shard, { source, bytes: offset }] of [...group.machine.state.gaining]) {
      const name = { shard, frozenAt: source.frozenAt };
      const owner = this.#groups[source.group - 1];
      const copy = owner?.machine.copyFor(name, source.since, group.machine.group);
      if (typeof copy !== "object" || random.chance(0.2)) {
        await group.apply({ kind: "replace", ...name, source: null });
        continue;
      }
      if (!("hosted" in copy)) {
        // A request for another copy must change nothing.
        await owner?.apply({ kind: "freeze", shard, frozenAt: source.frozenAt + (random.chance(0.3) ? 1 : 0) });
        continue;
      }
      const chunk = { ...name, offset, ...await this.#read(copy, offset) };
      if (random.chance(0.1)) await group.apply(install({ ...chunk, bytes: new Uint8Array(9), isLast: true }));
      await group.apply(install(chunk));
    }
  }

  async #read({ hosted }: FrozenCopy, offset: number): Promise<Pick<CopyChunk, "bytes" | "isLast">> {
    const bytes = await new Blob(Array.from(hosted.slices(), (slice) => slice.slice())).bytes();
    const end = offset + 1 + this.#run.random.integer(2 * bytes.length);
    return { bytes: bytes.slice(offset, end), isLast: end >= bytes.length };
  }

  /** Drops the copies of the shards that have arrived. Other attempts to drop a copy must be refused. */
  async #drop(group: Group): Promise<void> {
    const { random } = this.#run;
    for (const { shard, frozenAt, since, group: source } of [...group.machine.state.obligations.values()]) {
      const early = random.chance(0.2) ? 1_000 : 0;
      const result = await this.#groups[source - 1]?.apply({ kind: "drop", shard, frozenAt, since: since + early });
      if (result?.kind === "accepted") await group.apply({ kind: "confirmed", shard, frozenAt, group: source });
    }
  }

  /** Gives up a group that has not fetched a shard yet. Its late request to drop the copy must be refused. */
  async dropAfterGivingUp(): Promise<void> {
    const { machines } = this.#run;
    const [first] = this.#groups;
    const changes = [
      (last: ShardConfiguration) => machines.join(last, { 1: ["g1:1"] }),
      (last: ShardConfiguration) => machines.join(last, { 2: ["g2:1"] }),
      (last: ShardConfiguration) => machines.giveUp(last, 2),
    ];
    for (const change of changes) {
      const changed = change(this.#run.random.pick(this.#configurations.slice(-1)));
      if (changed.kind === "changed") this.#configurations.push(changed.configuration);
    }
    for (const configuration of this.#configurations) await first?.apply({ kind: "configure", configuration });
    await first?.apply({ kind: "drop", shard: shardCount - 1, frozenAt: 2, since: 2 });
    await first?.snapshot();
  }
}

/** Reaches the limit of cluster version 9 on idempotency records, which the shards of a group share. */
async function exceedRecordLimit(run: Run): Promise<void> {
  const { machines } = run;
  const group: Group = new Replica(run, () => groupMachine(machines, 1));
  const first = machines.firstConfiguration(shardCount, "store", true);
  const joined = machines.join(first, { 1: ["g1:1"] });
  if (joined.kind !== "changed") throw new Error("the group cannot join");
  group.bootstrap();
  for (const configuration of [first, joined.configuration]) await group.apply({ kind: "configure", configuration });
  await group.apply({ kind: "open", term: group.term, quotaBytes: 60_000 });
  for (let shard = 0; shard < shardCount; shard++) {
    await group.apply({ kind: "shard", shard, command: { kind: "plain", commands: keyedDeletes(75, false) } });
  }
  await group.snapshot();
}

/**
 * Recovers a group as cluster version 10 does: by clocks that are right, behind or far ahead. The group first serves its
 * shards, then keeps their copies as the last group to leave, and then serves them again.
 */
async function recoverByClock(run: Run): Promise<void> {
  const { machines } = run;
  const yearMs = 365 * 86_400_000;
  const group: Group = new Replica(run, () => groupMachine(machines, 1));
  let configuration = machines.firstConfiguration(shardCount, "store", true);
  const join = () => machines.join(configuration, { 1: ["g1:1"] });
  const leave = () => machines.leave(configuration, [1]);
  group.bootstrap();
  await group.apply({ kind: "configure", configuration, isScoped: true });
  await group.apply({ kind: "open", term: group.term, quotaBytes: 2 ** 30 });
  for (const change of [join, leave, join]) {
    const changed = change();
    if (changed.kind !== "changed") throw new Error(`the group cannot ${change.name}`);
    configuration = changed.configuration;
    await group.apply({ kind: "configure", configuration, isScoped: true });
    for (const errorMs of [0, -60_000, 3 * yearMs, 0]) {
      group.nowMs += 120_000;
      group.machine.recovered(group.nowMs, group.nowMs + errorMs);
      await group.apply({ kind: "shard", shard: 0, command: { kind: "open" } });
      await group.snapshot();
    }
  }
}

/** Switches the groups from cluster version 11 one by one, while their shards move. */
async function switchWhileMoving(run: Run): Promise<void> {
  const store = new ShardedStore({ ...run, clusterVersion: 11 }, true);
  for (let step = 0; step < 100; step++) await store.step(false);
  for (const id of groupIds) {
    store.switchGroup(id, run.clusterVersion);
    for (let step = 0; step < 50; step++) await store.step(false);
  }
}

/** Gives a group the largest quota of cluster version 12. */
async function raiseQuota(run: Run): Promise<void> {
  const group: Group = new Replica(run, () => groupMachine(run.machines, 1));
  group.bootstrap();
  await group.apply({ kind: "open", term: group.term, quotaBytes: 2 ** 36 });
  await group.snapshot({ restarts: true });
  await group.snapshot();
}

export async function shardsLog(run: Run): Promise<void> {
  for (const isBootstrapped of [false, true]) {
    const store = new ShardedStore(run, isBootstrapped);
    for (let step = 0; step < 300; step++) await store.step(step >= 120);
  }
  await new ShardedStore(run, false).dropAfterGivingUp();
  if (run.clusterVersion >= 9) await exceedRecordLimit(run);
  if (run.clusterVersion >= 10) await recoverByClock(run);
  if (run.clusterVersion < 12) return;
  await switchWhileMoving(run);
  await raiseQuota(run);
}
