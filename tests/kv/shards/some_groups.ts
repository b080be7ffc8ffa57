/**
 * Test helpers that run shard groups as plain state machines, without servers.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { type CopyChunk, type GroupCommand, groupCommandCodec } from "../../../kv/shards/commands.ts";
import { groupSlices } from "../../../kv/shards/machine/snapshot.ts";
import { firstConfiguration, type GroupId, type ShardConfiguration } from "../../../kv/shards/config.ts";
import { CopyReaders } from "../../../kv/shards/machine/copy_readers.ts";
import { type GroupResult, ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import { currentVersion } from "../../../raft/core/version.ts";

/** A group's state machine, which executes commands as if they came from its log. */
export class Group {
  readonly machine: ShardGroupMachine;
  #index = 0;

  /** Creates the group, and applies the "open" command that allows it to serve in term 1. */
  constructor(id: number, version = currentVersion) {
    this.machine = new ShardGroupMachine(id);
    this.machine.usesVersion(version, 0);
    this.run({ kind: "open", term: 1, quotaBytes: 10_000 });
  }

  /** Encodes a command, decodes it again and executes it, as a replica would. */
  run(command: GroupCommand, term = 1): GroupResult {
    this.#index++;
    const decoded = groupCommandCodec.decode(groupCommandCodec.encode(command));
    return this.machine.apply(decoded, { index: this.#index, term, clusterTimeMs: this.clusterTimeMs });
  }

  /** The cluster time of the current command. */
  get clusterTimeMs(): number {
    return 1_000 + this.#index;
  }

  configure(configuration: ShardConfiguration): GroupResult {
    return this.run({ kind: "configure", configuration });
  }

  append(shard: number, session: number, firstSerial: number, value: string): GroupResult {
    const operation = { kind: "append", key: "k", value } as const;
    return this.run({
      kind: "shard",
      shard,
      command: { kind: "batch", session, firstSerial, lowestSerial: 1, commands: [operation] },
    });
  }

  openSession(shard: number): number {
    const result = this.run({ kind: "shard", shard, command: { kind: "open" } });
    return result.kind === "opened" ? result.session : 0;
  }

  value(shard: number): unknown {
    const [answer] = this.machine.query({ shard, queries: [{ kind: "get", key: "k" }] }) ?? [];
    return answer !== undefined && "value" in answer ? answer.value : null;
  }

  bytes(): Uint8Array[] {
    return Array.from(groupSlices(this.machine.group, this.machine.state), (slice) => slice.slice());
  }

  /**
   * Returns the chunks in which group `by` would fetch this group's copy of a shard. A copy is the data that this group
   * froze when configuration number `frozenAt` reassigned the shard.
   */
  chunks(by: GroupId, shard: number, frozenAt: number, chunkBytes: number, since = frozenAt): CopyChunk[] {
    const copy = this.machine.copyFor({ shard, frozenAt }, since, by);
    if (typeof copy === "string") throw new Error(`no copy of shard ${shard}: ${copy}`);
    if (!("hosted" in copy)) throw new Error(`shard ${shard} is not frozen`);
    const readers = new CopyReaders(chunkBytes);
    const chunks: CopyChunk[] = [];
    for (let offset = 0;;) {
      const chunk = readers.read(copy, offset);
      if (chunk === null) throw new Error(`nothing at ${offset}`);
      assertEquals(new CopyReaders(chunkBytes).read(copy, offset), chunk);
      chunks.push(chunk);
      if (chunk.isLast) return chunks;
      offset += chunk.bytes.length;
    }
  }
}

export const servers = { 1: ["a:1"], 2: ["b:1"], 3: ["c:1"] };
export const known = Object.fromEntries(
  Object.entries(servers).map(([group, addresses]) => [group, { clusterId: "", servers: addresses, givenUpAt: 0 }]),
);

export function configuration(number: number, ...shards: GroupId[]): ShardConfiguration {
  return { number, store: "", shards, groups: servers, known, tokens: [], abandoned: null };
}

/**
 * Returns three groups at configuration 1. The first group owns both shards. Shard 1 contains a session and a value.
 */
export function threeGroups(version = currentVersion): {
  readonly one: Group;
  readonly two: Group;
  readonly three: Group;
  readonly session: number;
} {
  const [one, two, three] = [new Group(1, version), new Group(2, version), new Group(3, version)];
  configureAll([one, two, three], firstConfiguration(2), configuration(1, 1, 1));
  const session = one.openSession(1);
  assertEquals(one.append(1, session, 1, "x".repeat(100)), { kind: "results", results: [1] });
  return { one, two, three, session };
}

export function configureAll(groups: readonly Group[], ...configurations: readonly ShardConfiguration[]): void {
  for (const next of configurations) {
    for (const group of groups) assertEquals(group.configure(next).kind, "accepted");
  }
}

/** Installs in group `to` the shard data that group `from` froze at configuration number `frozenAt`. */
export function transfer(from: Group, to: Group, shard: number, frozenAt: number, since = frozenAt): void {
  for (const chunk of from.chunks(to.machine.group, shard, frozenAt, 1_000, since)) {
    assertEquals(to.run({ kind: "install", chunk }).kind, "accepted");
  }
}
