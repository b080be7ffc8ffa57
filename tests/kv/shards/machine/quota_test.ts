/** The quota of a shard group. The groups of `some_groups.ts` have a quota of 10,000 bytes. */
import { assertEquals } from "@std/assert";
import type { Operation } from "../../../../kv/operations/mod.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { sumOfStatistics } from "../../../../kv/shards/machine/statistics.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { configuration, configureAll, Group, transfer } from "../some_groups.ts";
import { slow } from "../../../support/slow.ts";

const legacy = firstVersions.isCompact - 1;
const wide = `€${"x".repeat(3_999)}`;

function put(group: Group, shard: number, key: string, value: string): unknown {
  const result = group.run({
    kind: "shard",
    shard,
    command: { kind: "plain", commands: [{ kind: "put", key, value }] },
  });
  const [outcome] = result.kind === "results" ? result.results : [];
  return typeof outcome === "object" && outcome !== null && "reason" in outcome ? outcome.reason : outcome;
}

function twoGroups(version = currentVersion): readonly [Group, Group] {
  const groups = [new Group(1, version), new Group(2, version)] as const;
  configureAll(groups, firstConfiguration(2), configuration(1, 1, 2));
  return groups;
}

Deno.test("group quota: before cluster version 12, counts memory once the group has applied countMemory, also after a restore", async () => {
  const [one] = twoGroups(legacy);
  assertEquals([put(one, 0, "a", wide), put(one, 0, "b", wide)], [1, 1]);
  one.run({ kind: "countMemory" });
  const restored = new Group(1);
  await restored.machine.restore(ReadableStream.from(one.bytes()));
  restored.machine.usesVersion(legacy);
  for (const group of [one, restored]) {
    assertEquals(sumOfStatistics(group.machine.state).storeBytes, 16_290);
    assertEquals([put(group, 0, "c", ""), put(group, 0, "a", ""), put(group, 0, "c", "")], ["storeFull", 2, 1]);
  }
});

Deno.test("group quota: before cluster version 12, the countMemory setting stays with the group when a shard moves", () => {
  const [one, two] = twoGroups(legacy);
  one.run({ kind: "countMemory" });
  assertEquals([put(one, 0, "a", wide), put(one, 0, "b", wide)], [1, "storeFull"]);
  configureAll([one, two], configuration(2, 2, 2));
  transfer(one, two, 0, 2);
  assertEquals(put(two, 0, "b", wide), 1);
});

slow.test("group quota: a shard counts towards the quota while it is still being fetched", () => {
  const [one, two] = twoGroups();
  const value = "x".repeat(8_000);
  assertEquals([put(one, 0, "a", value), put(two, 1, "a", value)], [1, 1]);
  configureAll([one, two], configuration(2, 2, 2));
  assertEquals(two.machine.isOverfull, false);
  for (const chunk of one.chunks(2, 0, 2, 8).slice(0, -1)) two.run({ kind: "install", chunk });
  assertEquals([two.machine.isOverfull, put(two, 1, "b", "")], [true, "storeFull"]);
  put(two, 1, "a", "");
  assertEquals(two.machine.isOverfull, false);
});

Deno.test("group: after discarding its state, a replica keeps its tokens, and does not report a copy as gone", () => {
  const [one, two] = twoGroups();
  configureAll([one, two], configuration(2, 2, 2));
  one.machine.discard();
  assertEquals(one.machine.copyFor({ shard: 0, frozenAt: 2 }, 2, 2), "behind");
  assertEquals([one.machine.state.frozen.size, one.machine.lastConfiguration?.number], [0, 2]);
});

Deno.test("group quota: a shard may use the locks and leases that the other shards leave, and at least its share", async () => {
  const limits = [
    [(at: number): Operation => ({ kind: "acquireLock", name: `${at}`.padStart(192), leaseMs: 100_000 }), 512, 128],
    [(): Operation => ({ kind: "grantLease", ttlMs: 100_000 }), 682, 170],
  ] as const;
  for (const [operation, whole, share] of limits) {
    const one = new Group(1);
    configureAll([one], firstConfiguration(4), configuration(1, 1, 1, 1, 1));
    one.run({ kind: "open", term: 1, quotaBytes: 4 * 1024 * 1024 });
    const accepted = (group: Group, shard: number, commands: readonly Operation[]): number => {
      const result = group.run({ kind: "shard", shard, command: { kind: "plain", commands } });
      return result.kind === "results" ? result.results.filter((outcome) => typeof outcome === "number").length : 0;
    };
    // This lock expires in the table of `one`, but is missing from its snapshot.
    accepted(one, 2, [{ kind: "acquireLock", name: "expired", leaseMs: 100 }]);
    for (let ms = 0; ms < 100; ms++) put(one, 2, "k", "");
    const restored = new Group(1);
    await restored.machine.restore(ReadableStream.from(one.bytes()));
    const many = Array.from({ length: 1_000 }, (_, at) => operation(at));
    for (const group of [one, restored]) {
      assertEquals([0, 1].map((shard) => accepted(group, shard, many)), [whole, share]);
    }
  }
});

Deno.test("group quota: a shard above its share sweeps only the expired locks that are in its way", () => {
  const one = new Group(1);
  configureAll([one], firstConfiguration(4), configuration(1, 1, 1, 1, 1));
  one.run({ kind: "open", term: 1, quotaBytes: 4 * 1024 * 1024 });
  const acquire = (shard: number, count: number, leaseMs: number): void => {
    const names = Array.from({ length: count }, (_, at) => `${at}`.padStart(192));
    const commands = names.map((name) => ({ kind: "acquireLock", name, leaseMs } as const));
    one.run({ kind: "shard", shard, command: { kind: "plain", commands } });
  };
  // The group has space for 512 such locks.
  acquire(0, 300, 100);
  for (let ms = 0; ms < 100; ms++) put(one, 0, "k", "");
  acquire(1, 222, 100_000);
  assertEquals([0, 1].map((shard) => one.machine.state.serving.get(shard)?.store.state.locks.size), [290, 222]);
});

Deno.test("group quota: expired locks never cause a refusal, however many of them must go", () => {
  const one = new Group(1);
  configureAll([one], firstConfiguration(4), configuration(1, 1, 1, 1, 1));
  one.run({ kind: "open", term: 1, quotaBytes: 4 * 1024 * 1024 });
  const acquire = (shard: number, count: number, leaseMs: number, nameLength = 192): void => {
    const names = Array.from({ length: count }, (_, at) => `${at}`.padStart(nameLength));
    const commands = names.map((name) => ({ kind: "acquireLock", name, leaseMs } as const));
    one.run({ kind: "shard", shard, command: { kind: "plain", commands } });
  };
  acquire(0, 300, 100);
  for (let ms = 0; ms < 100; ms++) put(one, 0, "k", "");
  acquire(1, 212, 100_000);
  // The group is full, and this lock needs the space of several others. A restored replica would have none of them.
  acquire(1, 1, 100_000, 1_000);
  assertEquals(one.machine.state.serving.get(1)?.store.state.locks.size, 213);
});
